import { StartupError } from '../../src/kernel/startup-error.ts';
import type { CommitListener } from '../../src/runtime/drive-loop.ts';
import { getNode, type CatalogCommand } from '../../src/state/catalog/catalog.ts';
import type { Propose } from '../../src/state/command.ts';
import { coordinateOrigin } from '../../src/state/catalog/coordinates.ts';
import { catalogKey } from '../../src/state/catalog/key.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { LocalCommand } from '../../src/state/local-registers.ts';
import type { ReadView } from '../../src/state/store.ts';
import { sourceTimelineOf } from '../../src/state/catalog/own-node-version.ts';
import { topic } from '../../src/state/topics.ts';
import type { CheckValue, NodeValue, ServiceValue } from '../../src/state/values.ts';
import type { Standing } from '../acl/registration-permissions.ts';
import { sameDefinition } from '../checks/definition.ts';
import { systemPorts, type RunnerPorts } from '../checks/runner-ports.ts';
import type { ServiceToDeregister } from '../checks/deregister-critical.ts';
import {
  CheckRunner,
  type AliasSource,
  type CheckRunnerOptions,
  type CheckUpdate,
} from '../checks/check-runner.ts';
import type { CheckResult } from '../checks/output-throttle.ts';
import type { CheckStatus } from '../checks/thresholds.ts';
import type { GatewayFacts } from '../routes/context.ts';
import { notOwnedText } from '../wire/refusal-reply.ts';
import { readCheckTls } from '../connections/tls-files.ts';
import { catalogAliases } from './alias-source.ts';
import { catalogDiff, deregisterCommand, registerCommand } from './catalog-diff.ts';
import { readDefinitions, type DefinitionsConfig } from './configured-definitions.ts';
import { maintenanceCheck, maintenanceId, type LocalCheck, type LocalService } from './local-entries.ts';
import { LocalState } from './local-state.ts';
import { ownNode, serverService, serverServiceId } from './own-catalog-entries.ts';
import { PublishingPermissions, type PublishingOptions } from './publishing-permissions.ts';
import type { AgentOutcome, LocalPort } from './agent-port.ts';
import type { CheckRegistration, ServiceRegistration } from './registration.ts';
import { limitProblem } from './registration-limits.ts';
import { missingService, reservedId, unknownCheck, unknownService } from './error-texts.ts';

export interface LocalAgentOptions extends PublishingOptions {
  readonly gateway: GatewayFacts;
  readonly view: ReadView;
  readonly propose: Propose;
  readonly onCommit: (listener: CommitListener) => () => void;
  readonly config: DefinitionsConfig;
  /** Whether to give this node a coordinate (false with `disable_coordinates`). */
  readonly coordinates: boolean;
  /** Whether the gateway is leaving. Its node may then be removed from the catalog. */
  readonly leaving?: () => boolean;
  /** As `RegionWait.untilOwnLogArrives`. A light agent has none, since its gateway waits. */
  readonly untilInRegion?: (() => Promise<unknown> | undefined) | undefined;
  /** True for a light agent, which has no service `consul`. */
  readonly isClient?: boolean;
  /** Where alias checks find other nodes. Default: in `view`. */
  readonly remoteAliases?: AliasSource;
  /** Clock, timers and randomness. Default: the system's. */
  readonly ports?: RunnerPorts;
  /** The probes of checks, which tests replace. */
  readonly probes?: NonNullable<CheckRunnerOptions['probes']>;
}

/** How often the catalog's entries of this node are compared with the agent's state (Consul's anti-entropy). */
export const syncIntervalMs = 60_000;

/** The same while it is not known what the token of a registration may do, and while copies from Consul arrive. The value is an estimate. */
const earlySyncMs = 2000;

const done: AgentOutcome = { kind: 'done' };

/**
 * The services and checks of this gateway's own agent. The agent decides about the entries of its node: a change
 * takes effect at this agent at once, and one command stores and publishes it. Every minute the catalog's entries are
 * corrected, whoever changed them. What was registered with a token is published as long as that token may write it.
 */
export class LocalAgent implements LocalPort {
  readonly #options: LocalAgentOptions;
  readonly #ports: RunnerPorts;
  #node: NodeValue;
  readonly #state: LocalState;
  readonly #permissions: PublishingPermissions;
  readonly #runner: CheckRunner;
  readonly #checkListeners = new Set<() => void>();
  readonly #serviceListeners = new Set<() => void>();
  #cancelSync: () => void = () => undefined;
  #endWatch: () => void = () => undefined;
  /** The write that the latest update of a TTL check has caused. */
  #publishing: Promise<AgentOutcome> | undefined;

  constructor(options: LocalAgentOptions) {
    this.#options = options;
    this.#ports = options.ports ?? systemPorts;
    this.#node = ownNode(options.gateway);
    const { checks } = options.config;
    this.#state = new LocalState(options.view, this.#node.node, (checkId) => this.#runner.shown(checkId));
    this.#permissions = new PublishingPermissions(this.#state, this.#node.node, options);
    this.#runner = new CheckRunner({
      onUpdate: (update) => this.#onUpdate(update),
      onServicesDue: (due) => this.#reap(due),
      aliases: catalogAliases({
        view: options.view,
        onCommit: options.onCommit,
        remote: options.remoteAliases,
        isOwnNode: (node) => node === '' || node.toLowerCase() === this.#node.node.toLowerCase(),
        ownChecks: () => this.checks().values(),
        hasOwnService: (id) =>
          (id === serverServiceId && options.isClient !== true) || this.#state.services.has(id),
        onOwnChange: (listener) => {
          this.#checkListeners.add(listener);
          return () => this.#checkListeners.delete(listener);
        },
      }),
      ports: this.#ports,
      ...(options.probes === undefined ? {} : { probes: options.probes }),
      scripts: checks.enableScriptChecks || checks.enableLocalScriptChecks,
      outputBytesMax: checks.outputBytesMax,
      updateIntervalMs: checks.updateIntervalMs,
      discardOutput: checks.discardOutput,
    });
  }

  get remoteScripts(): boolean {
    return this.#options.config.checks.enableScriptChecks;
  }

  /**
   * Loads services and checks from the store and the configuration, publishes them with the node, and starts the
   * checks. Rejects with a StartupError if a definition is invalid or the node cannot be registered.
   * `outageMs`: see `LastRun`.
   */
  async start(outageMs?: number): Promise<void> {
    const tls = readCheckTls(this.#options.config.checks.agentTls);
    if (!tls.ok) throw new StartupError(tls.error);
    this.#runner.agentTls = tls.value;
    const definitions = readDefinitions(this.#options.config);
    if (!definitions.ok) throw new StartupError(definitions.error);
    const orphans = this.#state.load(definitions.value);
    const problem = this.#state.missingService(definitions.value);
    if (problem !== undefined) throw new StartupError(problem);
    for (const { register, why } of orphans) {
      this.#options.log.warn({ check: register.key, why }, 'A stored check was dropped');
    }
    const { deletes } = this.#state.applyDefinitions(definitions.value);
    if (outageMs !== undefined) this.#state.forgetResults(outageMs);
    this.#state.adoptTags();
    const wasCopiedOver = this.#isCopiedOver();
    const outcome = await this.#propose(
      [],
      [...orphans.map(({ register }) => register), ...deletes],
      await this.#diff(),
    );
    if (outcome.kind === 'refused') {
      throw new StartupError(`This node cannot be registered: ${outcome.message}`);
    }
    this.#alignRunner();
    const isSettled = !this.#permissions.awaitsPermissions && !wasCopiedOver && !this.#isCopiedOver();
    this.#armSync(isSettled ? syncIntervalMs : earlySyncMs);
    this.#endWatch = this.#options.onCommit((touched) => this.#onCommit(touched));
  }

  /** Stops the checks; registrations stay. Resolves when no check holds any resource. */
  async stop(): Promise<void> {
    this.#cancelSync();
    this.#endWatch();
    for (const listener of this.#serviceListeners) listener();
    await this.#runner.stopAll();
  }

  /**
   * Applies a new configuration: definitions and the node's metadata. Refused as a whole if a definition is invalid.
   * As in Consul, the settings for script checks stay those of the start.
   */
  async reload(config: DefinitionsConfig, onValid?: () => void): Promise<AgentOutcome> {
    const { enableScriptChecks, enableLocalScriptChecks } = this.#options.config.checks;
    const definitions = readDefinitions({
      ...config,
      checks: { ...config.checks, enableScriptChecks, enableLocalScriptChecks },
    });
    if (!definitions.ok) return { kind: 'refused', status: 500, message: definitions.error };
    const problem = this.#state.missingService(definitions.value);
    if (problem !== undefined) return { kind: 'refused', status: 500, message: problem };
    const tls = readCheckTls(config.checks.agentTls);
    if (!tls.ok) return { kind: 'refused', status: 500, message: tls.error };
    // The services are published with the tokens that the caller applies here.
    onValid?.();
    this.#runner.agentTls = tls.value;
    this.#node = ownNode(this.#options.gateway);
    this.#runner.discardOutput = config.checks.discardOutput;
    const { deletes, droppedChecks } = this.#state.applyDefinitions(definitions.value);
    this.#stopChecks(droppedChecks);
    this.#alignRunner();
    this.#changed();
    return this.#propose([], deletes, await this.#diff());
  }

  services(): ReadonlyMap<string, ServiceValue> {
    return new Map(this.#state.services.sorted().map(([id, { value }]) => [id, value]));
  }

  checks(): ReadonlyMap<string, CheckValue> {
    return new Map(this.#state.checks.sorted().map(([id, check]) => [id, this.#state.shownValue(check)]));
  }

  /** All that the catalog is to show of this node, ordered by id. */
  published(): {
    readonly node: NodeValue;
    readonly services: readonly LocalService[];
    readonly checks: readonly { readonly registered: LocalCheck; readonly value: CheckValue }[];
  } {
    return {
      node: this.#node,
      services: this.#state.publishedServices(),
      checks: this.#state
        .publishedChecks()
        .map((registered) => ({ registered, value: this.#state.publishedValue(registered) })),
    };
  }

  /** All services and checks, also those that the catalog does not show because another id differs from theirs only in case. */
  registered(): { readonly services: readonly LocalService[]; readonly checks: readonly LocalCheck[] } {
    const { services, checks } = this.#state;
    return {
      services: services.sorted().map(([, registered]) => registered),
      checks: checks.sorted().map(([, registered]) => registered),
    };
  }

  registerService(
    { service, checks, replaceChecks }: ServiceRegistration,
    token = '',
  ): Promise<AgentOutcome> {
    if (service.id.toLowerCase() === serverServiceId) return refuse(400, reservedId('service', service.id));
    const reserved = checks.find(({ checkId }) => isReservedCheck(checkId));
    if (reserved !== undefined) return refuse(400, reservedId('check', reserved.checkId));
    const hadClashes = this.#state.hasClashes;
    const dropped = this.#state.replacedChecks(service.id, checks, replaceChecks);
    const kept = this.#state.checksOf(service.id).flatMap(([id]) => (dropped.includes(id) ? [] : id));
    const tooLarge = this.#overLimit(service, [
      ...new Set([...kept, ...checks.map(({ checkId }) => checkId)]),
    ]);
    if (tooLarge !== undefined) return tooLarge;
    for (const id of dropped) this.#state.checks.delete(id);
    this.#stopChecks(dropped);
    const value: ServiceValue = { ...service, node: this.#node.node };
    const local = { value, source: 'api', token } as const;
    this.#state.services.register(service.id, local);
    const registered = checks.map((definition) => this.#state.putCheck(definition, 'api', token));
    const puts = [
      ...this.#state.servicePuts(local),
      ...registered.flatMap((check) => this.#state.checkPuts(check)),
    ];
    const outcome = this.#propose(puts, dropped.flatMap(this.#state.checkRegisters.deletes), [
      ...dropped.map((id) => deregisterCommand(this.#node.node, '', id)),
      // With all of its checks, because they contain the service's name and tags.
      registerCommand(
        this.#node,
        value,
        this.#state.checksOf(service.id).map(([, check]) => this.#state.publishedValue(check)),
      ),
    ]);
    for (const check of registered) this.#run(check);
    this.#changed();
    return this.#logged(this.#withClashesSettled(outcome, hadClashes), 'Synced service', {
      service: service.id,
    });
  }

  deregisterService(id: string): Promise<AgentOutcome> {
    if (!this.#state.services.has(id)) return refuse(404, unknownService(id));
    const [hadClashes, wasPublished] = [this.#state.hasClashes, this.#state.publishesService(id)];
    const checks = this.#state.dropService(id);
    this.#stopChecks(checks);
    this.#changed();
    const outcome = this.#propose(
      [],
      [...this.#state.serviceRegisters.deletes(id), ...checks.flatMap(this.#state.checkRegisters.deletes)],
      wasPublished ? [deregisterCommand(this.#node.node, id, '')] : [],
    );
    return this.#logged(this.#withClashesSettled(outcome, hadClashes), 'Deregistered service', {
      service: id,
    });
  }

  registerCheck({ check }: CheckRegistration, token = ''): Promise<AgentOutcome> {
    if (isReservedCheck(check.checkId)) return refuse(400, reservedId('check', check.checkId));
    if (check.serviceId !== '' && !this.#state.services.has(check.serviceId)) {
      return refuse(404, missingService(check.serviceId));
    }
    return (
      this.#overLimit(undefined, [check.checkId]) ?? this.#addCheck(this.#state.putCheck(check, 'api', token))
    );
  }

  deregisterCheck(id: string): Promise<AgentOutcome> {
    if (!this.#state.checks.has(id)) return refuse(404, unknownCheck(id));
    const hadClashes = this.#state.hasClashes;
    const commands = this.#state.publishesCheck(id) ? [deregisterCommand(this.#node.node, '', id)] : [];
    this.#runner.stop(id);
    this.#state.checks.delete(id);
    this.#changed();
    const outcome = this.#propose([], this.#state.checkRegisters.deletes(id), commands);
    return this.#logged(this.#withClashesSettled(outcome, hadClashes), 'Deregistered check', { check: id });
  }

  updateCheck(id: string, status: CheckStatus, output: string): Promise<AgentOutcome> {
    if (!this.#state.checks.has(id)) return refuse(404, unknownCheck(id));
    this.#publishing = undefined;
    const beat = this.#runner.beat(id, status, output);
    if (!beat.ok) return refuse(500, beat.error);
    return this.#publishing ?? Promise.resolve(done);
  }

  /** For a swap: see `CheckRunner.adopt`. */
  adoptResult(id: string, result: CheckResult): void {
    this.#runner.adopt(id, result);
  }

  /** For a swap: see `CheckRunner.adoptTtl`. */
  adoptTtl(id: string, result: CheckResult, leftMs: number): boolean {
    return this.#runner.adoptTtl(id, result, leftMs);
  }

  setMaintenance(serviceId: string | undefined, reason: string): Promise<AgentOutcome> {
    if (serviceId !== undefined && !this.#state.services.has(serviceId)) {
      return refuse(404, unknownService(serviceId));
    }
    if (this.#state.checks.has(maintenanceId(serviceId))) return Promise.resolve(done);
    const tooLong = this.#overLimit(undefined, [maintenanceId(serviceId)]);
    if (tooLong !== undefined) return tooLong;
    const check = maintenanceCheck(serviceId, reason);
    this.#state.checks.register(check.definition.checkId, check);
    this.#options.log.info(
      {
        ...(serviceId === undefined ? {} : { service: serviceId }),
      },
      `${serviceId === undefined ? 'Node' : 'Service'} entered maintenance mode`,
    );
    return this.#addCheck(check);
  }

  clearMaintenance(serviceId: string | undefined): Promise<AgentOutcome> {
    if (serviceId !== undefined && !this.#state.services.has(serviceId)) {
      return refuse(404, unknownService(serviceId));
    }
    const id = maintenanceId(serviceId);
    if (!this.#state.checks.has(id)) return Promise.resolve(done);
    this.#options.log.info(
      {
        ...(serviceId === undefined ? {} : { service: serviceId }),
      },
      `${serviceId === undefined ? 'Node' : 'Service'} left maintenance mode`,
    );
    return this.deregisterCheck(id);
  }

  async servicesChanged(waitMs: number, signal?: AbortSignal): Promise<void> {
    if (signal?.aborted === true) return;
    let wake = (): void => undefined;
    const woken = new Promise<void>((resolve) => (wake = resolve));
    this.#serviceListeners.add(wake);
    const cancel = this.#ports.setTimer(waitMs, wake);
    signal?.addEventListener('abort', wake, { once: true });
    await woken;
    signal?.removeEventListener('abort', wake);
    cancel();
    this.#serviceListeners.delete(wake);
  }

  /** Compares the catalog's entries of this node with the agent's state, and corrects them. */
  async sync(): Promise<AgentOutcome> {
    if (this.#options.leaving?.() === true) return done;
    this.#state.adoptTags();
    const commands = await this.#diff();
    if (this.#permissions.awaitsPermissions) this.#armSync(earlySyncMs);
    if (commands.length > 0)
      this.#options.log.info({ changes: String(commands.length) }, 'Catalog of this node put right');
    return this.#propose([], [], commands);
  }

  counts(): ReturnType<LocalState['counts']> {
    return this.#state.counts();
  }

  /** After a short wait, each further one is twice as long, up to the usual interval. */
  #armSync(waitMs: number): void {
    this.#cancelSync();
    this.#cancelSync = this.#ports.setTimer(waitMs, () => {
      this.#armSync(Math.min(2 * waitMs, syncIntervalMs));
      void this.sync();
    });
  }

  /**
   * Publishes the node again at once if it was deregistered, or if the migration copied a Consul agent of the same
   * name over it. The copies of that agent's services and checks may arrive after that of its node.
   */
  #onCommit(touched: ReadonlySet<string>): void {
    if (!touched.has(topic.node(this.#node.node))) return;
    const isCopiedOver = this.#isCopiedOver();
    if (isCopiedOver) this.#armSync(earlySyncMs);
    if (isCopiedOver || getNode(this.#options.view, this.#node.node) === undefined) void this.sync();
  }

  /** Whether the node's row is Consul's. It is a tombstone if Consul's agent of this name has left. */
  #isCopiedOver(): boolean {
    const row = this.#options.view.get(Kind.node, catalogKey(this.#node.node));
    return row !== undefined && sourceTimelineOf(row) !== undefined;
  }

  /** The commands that repair the catalog, without those that a registration's token may not give (any more). */
  #diff(): Promise<readonly CatalogCommand[]> {
    return this.#permissions.allowed(() =>
      catalogDiff(this.#options.view, {
        node: this.#node,
        services: this.#catalogServices(),
        checks: this.#state.publishedChecks().map((check) => this.#state.publishedValue(check)),
        coordinate: this.#options.coordinates ? coordinateOrigin : undefined,
        isGateway: this.#options.isClient !== true,
      }),
    );
  }

  /** A file may define a service with the id `consul`. As at Consul's leader, the server's own entry replaces it in the catalog. */
  #catalogServices(): readonly ServiceValue[] {
    const registered = this.#state.publishedServices().map(({ value }) => value);
    if (this.#options.isClient === true) return registered;
    return [
      serverService(this.#options.gateway),
      ...registered.filter(({ id }) => id.toLowerCase() !== serverServiceId),
    ];
  }

  #alignRunner(): void {
    for (const [id, check] of this.#state.checks.entries()) {
      const running = this.#runner.definition(id);
      if (running === undefined || !sameDefinition(running, check.definition)) this.#run(check);
    }
  }

  #run({ definition, maintenance, published }: LocalCheck): void {
    if (!maintenance) this.#runner.replace(definition.checkId, definition, published);
  }

  #addCheck(check: LocalCheck): Promise<AgentOutcome> {
    const outcome = this.#propose(
      this.#state.checkPuts(check),
      [],
      this.#state.publishesCheck(check.definition.checkId)
        ? [registerCommand(this.#node, undefined, [this.#state.publishedValue(check)])]
        : [],
    );
    this.#run(check);
    this.#changed();
    return this.#logged(outcome, 'Synced check', { check: check.definition.checkId });
  }

  /** Where ids differ only in case, a change of one can also change which of the others the catalog shows. */
  #withClashesSettled(outcome: Promise<AgentOutcome>, hadClashes: boolean): Promise<AgentOutcome> {
    if (!hadClashes && !this.#state.hasClashes) return outcome;
    return outcome.then((first) => (first.kind === 'done' ? this.sync() : first));
  }

  #stopChecks(ids: readonly string[]): void {
    for (const id of ids) this.#runner.stop(id);
  }

  #onUpdate({ checkId, status, output, statusChanged, publish }: CheckUpdate): void {
    const check = this.#state.checks.get(checkId);
    if (check === undefined) return;
    if (statusChanged)
      this.#options.log[status === 'passing' ? 'info' : 'warn']({ check: checkId }, `Check is now ${status}`);
    if (publish) {
      const published = { ...check, published: { status, output } };
      this.#state.checks.update(checkId, published);
      const standing = this.#permissions.standingOf(published);
      this.#publishing =
        standing instanceof Promise
          ? standing.then((found) => this.#publishCheck(checkId, found))
          : this.#publishCheck(checkId, standing);
    }
    for (const listener of this.#checkListeners) listener();
  }

  /** Publishes the latest result of a check. */
  #publishCheck(checkId: string, standing: Standing): Promise<AgentOutcome> {
    const check = this.#state.checks.get(checkId);
    // It may have been deregistered meanwhile.
    if (check === undefined || !this.#state.publishesCheck(checkId)) return Promise.resolve(done);
    if (!this.#permissions.mayPublish(check, standing)) {
      if (standing === 'unknown') this.#armSync(earlySyncMs);
      return Promise.resolve(done);
    }
    const value = this.#state.publishedValue(check);
    return this.#propose([], [], [registerCommand(this.#node, undefined, [value])]);
  }

  #overLimit(
    service: ServiceRegistration['service'] | undefined,
    checkIds: readonly string[],
  ): Promise<AgentOutcome> | undefined {
    const problem = limitProblem(this.#options.view, this.#node.node, service, checkIds);
    return problem === undefined ? undefined : refuse(413, problem);
  }

  #reap(due: readonly ServiceToDeregister[]): void {
    for (const { serviceId, checkId, criticalMs } of due) {
      this.#options.log.info(
        {
          service: serviceId,
          check: checkId,
          critical_seconds: String(Math.round(criticalMs / 1000)),
        },
        'Deregistered service that was critical for too long',
      );
      void this.deregisterService(serviceId);
    }
  }

  #changed(): void {
    for (const listener of [...this.#serviceListeners]) listener();
    for (const listener of this.#checkListeners) listener();
  }

  async #logged(
    outcome: Promise<AgentOutcome>,
    message: string,
    fields: Readonly<Record<string, string>>,
  ): Promise<AgentOutcome> {
    const settled = await outcome;
    if (settled.kind === 'done') this.#options.log.info(fields, message);
    return settled;
  }

  /** Proposes one command that stores and publishes a change. Resolves when it is durable or refused. */
  #propose(
    puts: LocalCommand['puts'],
    deletes: LocalCommand['deletes'],
    catalog: readonly CatalogCommand[],
  ): Promise<AgentOutcome> {
    if (puts.length === 0 && deletes.length === 0 && catalog.length === 0) return Promise.resolve(done);
    const { log, untilInRegion } = this.#options;
    return new Promise((resolve) => {
      this.#options.propose({ kind: 'local', puts, deletes, catalog }, (outcome) => {
        if (outcome.kind !== 'refused' && outcome.kind !== 'not-owned') {
          resolve(untilInRegion?.()?.then(() => done) ?? done);
          return;
        }
        const message = outcome.kind === 'refused' ? outcome.message : notOwnedText(outcome);
        // The agent's state stays. The next comparison with the catalog tries again.
        log.error({ error: message }, 'A change of this agent was not published');
        resolve({ kind: 'refused', status: 500, message });
      });
    });
  }
}

function refuse(status: 400 | 404 | 413 | 500, message: string): Promise<AgentOutcome> {
  return Promise.resolve({ kind: 'refused', status, message });
}

function isReservedCheck(checkId: string): boolean {
  return checkId.toLowerCase() === 'serfhealth';
}
