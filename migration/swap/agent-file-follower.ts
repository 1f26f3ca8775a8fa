import { isDeepStrictEqual } from 'node:util';
import type { AgentOutcome } from '../../compat/agent/agent-port.ts';
import type { LocalAgent } from '../../compat/agent/local-agent.ts';
import type { LocalCheck } from '../../compat/agent/local-entries.ts';
import { encodeCheckDefinition } from '../../compat/checks/definition.ts';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';
import { readConsulFiles, type ConsulFiles } from './consul-files.ts';
import { hostRegistrations, probeOnce, type Results } from './host.ts';

const textOf = ({ definition, token }: LocalCheck): string =>
  JSON.stringify([encodeCheckDefinition(definition), token]);

/** Keeps a light agent's registrations equal to those of Consul's agent, which programs go on using until it has left. */
export class AgentFileFollower {
  readonly #config: AgentConfig;
  readonly #local: LocalAgent;
  /** The last update of each TTL check that was taken over. */
  readonly #ttls = new Map<string, string>();

  constructor(config: AgentConfig, local: LocalAgent) {
    this.#config = config;
    this.#local = local;
  }

  /** The first pass. It also removes what an earlier attempt has left in the light agent's database. */
  async begin(results: Results): Promise<void> {
    const files = readConsulFiles(this.#config);
    await this.#register(files, results);
    for (const [id, result] of results) this.#local.adoptResult(id, result);
    this.#adoptTtls(files);
  }

  async follow(): Promise<void> {
    const files = readConsulFiles(this.#config);
    await this.#register(files, new Map());
    this.#adoptTtls(files);
  }

  async #register(files: ConsulFiles, known: Results): Promise<void> {
    const local = this.#local;
    const wanted = hostRegistrations(this.#config, files);
    const published = local.published();
    const publishedChecks = new Map(
      published.checks.map(({ held: check }) => [check.definition.checkId, check]),
    );
    const checks = wanted.checks.filter((check) => {
      const before = publishedChecks.get(check.definition.checkId);
      return check.source === 'api' && (before === undefined || textOf(before) !== textOf(check));
    });
    const services = wanted.services.filter(
      (service) =>
        service.source === 'api' && !published.services.some((each) => isDeepStrictEqual(each, service)),
    );
    const results = await probeOnce(
      this.#config,
      checks.filter(({ definition }) => !known.has(definition.checkId)),
    );

    // All in one turn, so that no state in between is published, such as a service without its checks.
    const wantedChecks = new Set(wanted.checks.map(({ definition }) => definition.checkId));
    const outcomes: Promise<AgentOutcome>[] = [
      ...[...publishedChecks.keys()]
        .filter((id) => !wantedChecks.has(id))
        .map((id) => local.deregisterCheck(id)),
      ...published.services
        .filter(({ value }) => !wanted.services.some((each) => each.value.id === value.id))
        .map(({ value }) => local.deregisterService(value.id)),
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
  }

  #adoptTtls({ ttls }: ConsulFiles): void {
    for (const [id, { expiresMs, ...result }] of ttls) {
      const text = JSON.stringify([expiresMs, result]);
      if (this.#ttls.get(id) === text) continue;
      if (this.#local.adoptTtl(id, result, expiresMs - Date.now())) this.#ttls.set(id, text);
    }
  }
}
