import { isDeepStrictEqual } from 'node:util';
import type { AgentOutcome } from '../../compat/agent/agent-port.ts';
import { syncIntervalMs, type LocalAgent } from '../../compat/agent/local-agent.ts';
import type { LocalCheck, LocalService } from '../../compat/agent/local-entries.ts';
import { encodeCheckDefinition } from '../../compat/checks/definition.ts';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';
import { consulFileReader, type ConsulFiles, type Registrations } from './consul-files.ts';
import { hostRegistrations, probeOnce, type Results } from './host.ts';

const textOf = ({ definition, token }: LocalCheck): string =>
  JSON.stringify([encodeCheckDefinition(definition), token]);

/** Keeps the registrations of a light agent or a swapped server equal to those of Consul's agent on the same machine. */
export class AgentFileFollower {
  readonly #config: () => AgentConfig;
  readonly #local: LocalAgent;
  /** The last update of each TTL check that was taken over. */
  readonly #ttls = new Map<string, string>();
  readonly #changes = { begun: 0, ended: 0 };
  readonly #read: () => ConsulFiles;
  /** What the last whole pass has compared, and when. */
  #compared: (Registrations & { readonly changes: number; readonly atMs: number }) | undefined;
  #adopted: ConsulFiles['ttls'] | undefined;

  constructor(config: () => AgentConfig, local: LocalAgent) {
    this.#config = config;
    this.#local = local;
    this.#read = consulFileReader(config());
  }

  /** The first pass. It also removes what an earlier attempt has left in the light agent's database. */
  async begin(results: Results): Promise<void> {
    const files = this.#read();
    await this.#register(files, results);
    for (const [id, result] of results) this.#local.adoptResult(id, result);
    this.#adoptTtls(files);
  }

  /** Returns what cannot be copied. */
  async follow(): Promise<ConsulFiles['unmovable']> {
    const files = this.#read();
    const isDue = this.#isDue(files);
    const hasWaited = isDue && (await this.#register(files, new Map()));
    if (isDue || files.ttls !== this.#adopted) this.#adoptTtls(hasWaited ? this.#read() : files);
    return files.unmovable;
  }

  /** Both sides are compared when either may have changed, and now and then in any case. */
  #isDue({ services, checks }: Registrations): boolean {
    const last = this.#compared;
    if (last?.services !== services || last.checks !== checks || last.changes !== this.#changes.begun)
      return true;
    return performance.now() - last.atMs > syncIntervalMs;
  }

  /** Runs a change that reaches both agents by itself. Files that were read before its end are not copied. */
  without<T>(change: () => Promise<T>): Promise<T> {
    this.#changes.begun += 1;
    return change().finally(() => (this.#changes.ended += 1));
  }

  /** Returns whether it may have taken time. */
  async #register(files: ConsulFiles, known: Results): Promise<boolean> {
    const { ended } = this.#changes;
    const local = this.#local;
    const wanted = hostRegistrations(this.#config(), files);
    const registered = local.registered();
    const registeredChecks = new Map(registered.checks.map((check) => [check.definition.checkId, check]));
    const checks = wanted.checks.filter((check) => {
      const before = registeredChecks.get(check.definition.checkId);
      return check.source === 'api' && (before === undefined || textOf(before) !== textOf(check));
    });
    const registeredServices = new Map(registered.services.map((service) => [service.value.id, service]));
    const services = wanted.services.filter((service) => {
      const before = registeredServices.get(service.value.id);
      return (
        service.source === 'api' &&
        (before === undefined || !isDeepStrictEqual(before, this.#withTagsOf(before, service)))
      );
    });
    const results = await probeOnce(
      this.#config(),
      checks.filter(({ definition }) => !known.has(definition.checkId)),
    );

    if (this.#changes.begun > ended) return true;
    // All in one turn, so that no state in between is published, such as a service without its checks.
    const wantedChecks = new Set(wanted.checks.map(({ definition }) => definition.checkId));
    const wantedServices = new Set(wanted.services.map(({ value }) => value.id));
    const outcomes: Promise<AgentOutcome>[] = [
      ...[...registeredChecks.keys()]
        .filter((id) => !wantedChecks.has(id))
        .map((id) => local.deregisterCheck(id)),
      ...[...registeredServices.keys()]
        .filter((id) => !wantedServices.has(id))
        .map((id) => local.deregisterService(id)),
      ...services.map(({ value, token }) =>
        local.registerService({ service: value, checks: [], replaceChecks: false }, token),
      ),
      ...checks.map(({ definition, maintenance, token }) =>
        maintenance
          ? local.setMaintenance(definition.serviceId || undefined, definition.notes)
          : local.registerCheck({ check: definition }, token),
      ),
    ];
    for (const { definition } of checks) this.#ttls.delete(definition.checkId);
    for (const [id, result] of results) local.adoptResult(id, result);
    for (const outcome of await Promise.all(outcomes))
      if (outcome.kind === 'refused')
        throw new StartupError(`a registration cannot be taken over: ${outcome.message}`);
    this.#compared = { ...files, changes: ended, atMs: performance.now() };
    return outcomes.length > 0;
  }

  /** With EnableTagOverride, a gateway takes the tags from the catalog, while Consul's file keeps the old ones. */
  #withTagsOf({ value: { tags } }: LocalService, service: LocalService): LocalService {
    return service.value.enableTagOverride && this.#config().server
      ? { ...service, value: { ...service.value, tags } }
      : service;
  }

  #adoptTtls({ ttls }: ConsulFiles): void {
    this.#adopted = ttls;
    for (const id of this.#ttls.keys()) if (!ttls.has(id)) this.#ttls.delete(id);
    for (const [id, { expiresMs, ...result }] of ttls) {
      const text = JSON.stringify([expiresMs, result]);
      if (this.#ttls.get(id) === text) continue;
      if (this.#local.adoptTtl(id, result, expiresMs - Date.now())) this.#ttls.set(id, text);
    }
  }
}
