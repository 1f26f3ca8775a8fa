import type { ConsulReader } from '../consul/read/consul-reader.ts';
import { keeperName } from '../consul/rules/keeper.ts';
import { SourceSessions, type SourceSession } from './source-sessions.ts';
import type { Consul } from '../consul/consul.ts';

/** Finds the keeper's session at Consul by its name, and creates it if there is none. */
export class Keeper {
  readonly #sessions: SourceSessions;
  readonly #reader: Pick<ConsulReader, 'servers'>;
  #id: string | undefined;

  constructor(consul: Consul) {
    this.#sessions = new SourceSessions(consul);
    this.#reader = consul.reader;
  }

  /** Undefined: it must be found first. */
  get id(): string | undefined {
    return this.#id;
  }

  /** Resolves to undefined if Consul refuses to create the session. */
  async find(): Promise<string | undefined> {
    if (this.#id !== undefined) return this.#id;
    const list = await this.#sessions.list(0);
    const [found] = (list.kind === 'sessions' ? list.sessions : []).filter(isKeeper).map(({ id }) => id);
    this.#id = found ?? (await this.#create());
    return this.#id;
  }

  /** To be called when the session may have ended. */
  forget(): void {
    this.#id = undefined;
  }

  /** A session ends when its node leaves. Client agents leave during a migration, so a server's node comes first. */
  async #create(): Promise<string | undefined> {
    const [server] = await this.#reader.servers().catch(() => []);
    const onServer = server && (await this.#sessions.create(keeperName, server.node));
    return onServer ?? this.#sessions.create(keeperName);
  }
}

export function isKeeper({
  name,
  ttl,
  lockDelayNs,
  behavior,
  nodeChecks,
  serviceChecks,
}: SourceSession): boolean {
  const isLasting = ttl === '' && nodeChecks.length + serviceChecks.length === 0;
  return name === keeperName && isLasting && lockDelayNs === 0 && behavior === 'release';
}
