import { readerOf } from '../../../src/state/migration/phases.ts';
import type { Fleet } from './fleet.ts';
import type { SimGateway } from './gateway.ts';
import type { Migration } from './migration.ts';
import type { HttpAnswer } from './sim-http.ts';
import type { Rng } from './rng.ts';

const thinkMs = 80;
const patienceMs = 15_000;
const keysPerSort = 3;

interface Client {
  readonly gateway: SimGateway;
  readonly rng: Rng;
  session: string | undefined;
  /** The lock that it has, as far as it knows. */
  held: string | undefined;
}

/** Clients that use keys and locks of the migrated prefixes over HTTP, and keep a record of it. Each talks to one gateway. */
export class MigrationClients {
  readonly #fleet: Fleet;
  readonly #migration: Migration;
  readonly #rng: Rng;
  /** How often each gateway has refused a lock because its lock-delay runs at Consul, in the minute after a cutover. */
  readonly #cautious = new Map<SimGateway, number>();
  #isRunning = false;
  #values = 0;

  constructor(fleet: Fleet, migration: Migration, rng: Rng) {
    this.#fleet = fleet;
    this.#migration = migration;
    this.#rng = rng;
  }

  begin(): void {
    this.#isRunning = true;
    for (const gateway of this.#fleet.gateways)
      this.#think({ gateway, rng: this.#rng.split(gateway.name), session: undefined, held: undefined });
  }

  stop(): void {
    this.#isRunning = false;
  }

  wasCautious(gateway: SimGateway): void {
    this.#cautious.set(gateway, (this.#cautious.get(gateway) ?? 0) + 1);
  }

  /** A value that was never written before. */
  value(): string {
    return `m${++this.#values}`;
  }

  /** All keys below a prefix that can have been written, without locks. */
  keysOf(prefix: string): readonly string[] {
    return ['reg', 'by'].flatMap((sort) =>
      Array.from({ length: keysPerSort }, (_, i) => `${prefix}${sort}/${i}`),
    );
  }

  /** A key that is written directly at Consul, too. */
  keyPast(prefix: string, rng: Rng): string {
    return `${prefix}by/${rng.below(keysPerSort)}`;
  }

  /** Writes a key that nobody writes again, so that nothing hides its loss. */
  writeOnce(gateway: SimGateway, prefix: string): void {
    const client = { gateway, rng: this.#rng, session: undefined, held: undefined };
    const value = this.value();
    this.#write(client, `${prefix}once/${value}`, value, () => {});
  }

  #think(client: Client): void {
    const { queue } = this.#fleet;
    queue.after(client.rng.exponential(thinkMs), () => {
      if (!this.#isRunning) return;
      let isNext = false;
      const next = (): void => {
        if (!isNext) this.#think(client);
        isNext = true;
      };
      if (this.#migration.process(client.gateway) === undefined) return next();
      queue.after(patienceMs, next);
      return this.#act(client, next);
    });
  }

  #act(client: Client, next: () => void): void {
    const { rng } = client;
    const prefix = rng.pick(this.#migration.prefixes);
    const key = `${prefix}reg/${rng.below(keysPerSort)}`;
    const what = rng.weighted([
      [4, 'put'],
      [1, 'delete'],
      [3, 'read'],
      [3, 'consistent read'],
      [1, 'past'],
      [1, 'once'],
      [2, 'lock'],
    ] as const);
    switch (what) {
      case 'put':
        return this.#write(client, key, this.value(), next);
      case 'delete':
        return this.#write(client, key, null, next);
      case 'read':
        return this.#read(client, prefix, key, next);
      case 'consistent read':
        return this.#readConsistently(client, key, next);
      case 'past':
        return this.#request(client, 'PUT', this.keyPast(prefix, rng), '', this.value(), () => next());
      case 'once':
        this.writeOnce(client.gateway, prefix);
        return next();
      case 'lock':
        return this.#lock(client, `${prefix}lock/0`, next);
    }
  }

  #request(
    { gateway }: Client,
    method: 'GET' | 'PUT' | 'DELETE',
    key: string,
    query: string,
    body: string | undefined,
    done: (answer: HttpAnswer) => void,
  ): void {
    this.#migration.process(gateway)?.request(method, `/v1/kv/${key}${query}`, body, done);
  }

  #isLeftOut({ gateway }: Client, key: string): boolean {
    return this.#migration.isLeftOut(gateway, this.#migration.prefixOf(key) ?? '');
  }

  #write(client: Client, key: string, value: string | null, next: () => void): void {
    const { registers } = this.#fleet.clients;
    const { name } = client.gateway;
    const id = registers.invoke(name, key, { kind: 'write', value }, this.#fleet.nowMs);
    this.#request(client, value === null ? 'DELETE' : 'PUT', key, '', value ?? undefined, (answer) => {
      this.#migration.count(`write ${answer.status}`);
      if (answer.status === 200) registers.complete(id, { applied: true }, this.#fleet.nowMs);
      else if (isCertainRefusal(answer)) registers.refused(id);
      next();
    });
  }

  /** A plain read. While a gateway answers it, it is one of its replica. */
  #read(client: Client, prefix: string, key: string, next: () => void): void {
    const { localReads } = this.#fleet.clients;
    const { gateway } = client;
    const isHere = (): boolean => readerOf(this.#migration.phaseOf(gateway, prefix)) === 'here';
    const wasHere = isHere();
    const id = localReads.invoke(gateway.name, key, { kind: 'read' }, this.#fleet.nowMs);
    this.#request(client, 'GET', key, '?raw', undefined, (answer) => {
      const value = valueOf(answer);
      if (value === undefined || !wasHere || !isHere() || this.#isLeftOut(client, key))
        localReads.refused(id);
      else localReads.complete(id, { value }, this.#fleet.nowMs);
      next();
    });
  }

  #readConsistently(client: Client, key: string, next: () => void): void {
    const { registers } = this.#fleet.clients;
    const id = registers.invoke(client.gateway.name, key, { kind: 'read' }, this.#fleet.nowMs);
    this.#request(client, 'GET', key, '?raw&consistent', undefined, (answer) => {
      const value = valueOf(answer);
      if (value === undefined) registers.refused(id);
      else registers.complete(id, { value }, this.#fleet.nowMs);
      next();
    });
  }

  /** Takes or releases a lock, or looks who holds it. Sessions live as long as the simulation. */
  #lock(client: Client, wanted: string, next: () => void): void {
    const { locks } = this.#fleet.clients;
    const { gateway, rng, session } = client;
    const isHolder = client.held !== undefined;
    const key = client.held ?? wanted;
    if (session === undefined) {
      // On Consul's node. Sessions on a gateway's node end with that gateway: `Leaders` has those.
      const body = JSON.stringify({ Node: 'gateway', LockDelay: '0s', Checks: [], NodeChecks: [] });
      const made = ({ status, text }: HttpAnswer): void => {
        if (status === 200) client.session = (JSON.parse(text) as { ID: string }).ID;
        next();
      };
      return this.#migration.process(gateway)?.request('PUT', '/v1/session/create', body, made);
    }
    if (rng.chance(0.25)) {
      const id = locks.invoke(gateway.name, key, { kind: 'holder' }, this.#fleet.nowMs);
      return this.#request(client, 'GET', key, '?consistent', undefined, ({ status, text }) => {
        if (status !== 200 && status !== 404) locks.refused(id);
        else {
          const [entry] = status === 404 ? [] : (JSON.parse(text) as { Session?: string }[]);
          locks.complete(id, { holder: entry?.Session ?? null }, this.#fleet.nowMs);
        }
        next();
      });
    }
    // Most locks are held for a moment. Cutovers and ways back take them along.
    const kind = rng.chance(isHolder ? 0.9 : 0.05) ? 'release' : 'acquire';
    const id = locks.invoke(gateway.name, key, { kind, session }, this.#fleet.nowMs);
    const cautious = this.#cautious.get(gateway);
    return this.#request(client, 'PUT', key, `?${kind}=${session}`, this.value(), (answer) => {
      this.#migration.count(
        `${kind} ${answer.status} ${answer.status === 200 ? answer.text.trim() : ''}`.trim(),
      );
      const isApplied = answer.status === 200 && answer.text.trim() === 'true';
      if (isApplied) client.held = kind === 'acquire' ? key : undefined;
      if (answer.status === 200 && !isApplied && this.#cautious.get(gateway) !== cautious) locks.refused(id);
      else if (answer.status === 200) locks.complete(id, { applied: isApplied }, this.#fleet.nowMs);
      else if (isCertainRefusal(answer)) locks.refused(id);
      next();
    });
  }
}

/** The value that a client read; null: there is none. Undefined: the read failed. */
function valueOf({ status, text }: HttpAnswer): string | null | undefined {
  if (status === 404) return null;
  return status === 200 ? text : undefined;
}

/** Whether an answer says that nothing was written. */
function isCertainRefusal({ text }: HttpAnswer): boolean {
  if (
    /made a step|missed a migration step|has not received|just started|invalid session|is migrating/.test(
      text,
    )
  )
    return true;
  return text.startsWith('No cluster leader') && !/not known|took the write/.test(text);
}
