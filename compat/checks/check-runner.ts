import { assert, must } from '../../src/kernel/assert.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { err, ok, type Result } from '../../src/kernel/result.ts';
import { Slots } from '../../src/kernel/slots.ts';
import { type Nanoseconds, nsPerMs } from '../wire/go-duration.ts';
import type { TlsFiles } from '../connections/tls-files.ts';
import { type AliasTarget, type AliasView, evaluateAlias } from './alias.ts';
import { type CheckDefinition, sameDefinition } from './definition.ts';
import { truncateOutput, outputBytesMaxDefault } from './bounded-output.ts';
import {
  type CheckResult,
  observeResult,
  publishDue,
  startThrottle,
  type ThrottleState,
  updateIntervalMsDefault,
} from './output-throttle.ts';
import { type RunnerPorts, systemPorts } from './runner-ports.ts';
import { checkKind, type CheckKind, type Probe } from './probe.ts';
import { dockerProbe } from './probe-docker.ts';
import { h2pingProbe } from './probe-h2ping.ts';
import { osServiceProbe } from './probe-os-service.ts';
import { grpcProbe } from './probe-grpc.ts';
import { httpProbe } from './probe-http.ts';
import { scriptProbe } from './probe-script.ts';
import { tcpProbe } from './probe-tcp.ts';
import { udpProbe } from './probe-udp.ts';
import { type ServiceToDeregister, deregisterScanMs, servicesToDeregister } from './deregister-critical.ts';
import { type CheckStatus, countResult, startThresholds, type ThresholdState } from './thresholds.ts';
import { beatTtl, expireTtl, startTtl, type TtlState } from './ttl.ts';
import { noTtlText } from './validate.ts';

/** A changed result of a check. Not reported if status and output are unchanged. */
export type CheckUpdate = {
  readonly checkId: string;
  readonly status: CheckStatus;
  readonly output: string;
  readonly statusChanged: boolean;
  /**
   * Whether to write the result to the catalog now. If false, only the agent's own responses show it, and an update
   * with the same values and `publish: true` follows later.
   */
  readonly publish: boolean;
};

/**
 * Gives aliases the checks of their targets. The view is read again after each call of `changed`, which may be
 * called without a change.
 */
export interface AliasSource {
  /** Undefined while the target is not known yet. The alias then keeps its status. */
  view(target: AliasTarget): AliasView | undefined;
  /** `changed` must not be called before `subscribe` returns. The returned function ends the subscription. */
  subscribe(target: AliasTarget, changed: () => void): () => void;
}

/** Kinds of checks that run on an interval. */
export type ProbeKind = 'http' | 'tcp' | 'udp' | 'grpc' | 'h2ping' | 'script' | 'docker' | 'os-service';
export type ProbeMaker = (definition: CheckDefinition, outputBytesMax: number) => Probe;

export const systemProbes: Readonly<Record<ProbeKind, ProbeMaker>> = {
  http: httpProbe,
  tcp: tcpProbe,
  udp: udpProbe,
  grpc: grpcProbe,
  h2ping: h2pingProbe,
  script: scriptProbe,
  docker: dockerProbe,
  'os-service': osServiceProbe,
};

export type CheckRunnerOptions = {
  readonly onUpdate: (update: CheckUpdate) => void;
  /** Called every 30 s with the services to deregister, if there are any. */
  readonly onServicesDue?: (due: readonly ServiceToDeregister[]) => void;
  readonly aliases: AliasSource;
  readonly ports?: RunnerPorts;
  readonly probes?: Readonly<Record<ProbeKind, ProbeMaker>>;
  /**
   * Whether script checks may run (`enable_script_checks` or `enable_local_script_checks`). If not, stored script
   * checks are critical.
   */
  readonly scripts: boolean;
  /** `check_output_max_size`. A check's own OutputMaxSize can only lower it. */
  readonly outputBytesMax?: number;
  /** `check_update_interval`; 0 publishes every output. */
  readonly updateIntervalMs?: number;
  /** `discard_check_output`: see `CheckRunner.discardOutput`. */
  readonly discardOutput?: boolean;
  /** Highest number of parallel network probes. The value is an estimate. */
  readonly networkProbesMax?: number;
  /** Highest number of parallel scripts. The value is an estimate. */
  readonly scriptsMax?: number;
};

/** Consul's shortest interval. */
const intervalNsMin = 1e9;
/** An alias is evaluated at least this often, as in Consul. */
const aliasRefreshMs = 60_000;
/** Room for what probes add to a bounded body: URL, address, status line. */
const outputFrameBytesMax = 2048;

type Running = {
  readonly checkId: string;
  readonly definition: CheckDefinition;
  readonly kind: CheckKind | undefined;
  readonly outputBytesMax: number;
  readonly abort: AbortController;
  thresholds: ThresholdState;
  throttle: ThrottleState;
  ttl: TtlState | undefined;
  criticalSinceMs: number | undefined;
  cancelNext: () => void;
  cancelPublish: () => void;
  unsubscribe: () => void;
};

const nothing = (): void => undefined;

/**
 * Runs the checks of an agent. Each check has one schedule and at most one run at a time, also after it was
 * replaced. All methods return at once. Results are reported through `onUpdate`, never during a call of `start`,
 * `replace` or `stop`; only `beat` and the `adopt` methods report before they return.
 */
export class CheckRunner {
  readonly #options: CheckRunnerOptions;
  readonly #ports: RunnerPorts;
  readonly #probes: Readonly<Record<ProbeKind, ProbeMaker>>;
  readonly #outputBytesMax: number;
  readonly #updateIntervalMs: number;
  readonly #network: Slots;
  readonly #scripts: Slots;
  readonly #checks = new Map<string, Running>();
  /** Cancelled runs that may still hold their target. The next run of the same check waits for them. */
  readonly #draining = new Map<string, Promise<void>>();
  #cancelReap: () => void = nothing;
  #reaping = false;
  /** If true, outputs of new results are dropped. Published outputs stay. */
  discardOutput: boolean;
  /** `enable_agent_tls_for_checks`: the certificates for the next runs of probes. */
  agentTls: TlsFiles | undefined;

  constructor(options: CheckRunnerOptions) {
    this.#options = options;
    this.#ports = options.ports ?? systemPorts;
    this.#probes = options.probes ?? systemProbes;
    this.#outputBytesMax = options.outputBytesMax || outputBytesMaxDefault;
    this.#updateIntervalMs = options.updateIntervalMs ?? updateIntervalMsDefault;
    this.discardOutput = options.discardOutput ?? false;
    this.#network = new Slots(options.networkProbesMax ?? 512);
    this.#scripts = new Slots(options.scriptsMax ?? 32);
  }

  has(checkId: string): boolean {
    return this.#checks.has(checkId);
  }

  /** The current result of a check, which may be newer than the catalog's. */
  shown(checkId: string): CheckResult | undefined {
    return this.#checks.get(checkId)?.throttle.local;
  }

  definition(checkId: string): CheckDefinition | undefined {
    return this.#checks.get(checkId)?.definition;
  }

  /**
   * Starts a valid check that is not running. `shown`: its result in the catalog, or for a new check its registered
   * status (or critical) and no output. It is not reported again.
   */
  start(checkId: string, definition: CheckDefinition, shown: CheckResult): void {
    assert(!this.#checks.has(checkId), `check ${checkId} runs already`);
    const own = definition.outputMaxSize;
    const running: Running = {
      checkId,
      definition,
      kind: checkKind(definition),
      outputBytesMax: own > 0 ? Math.min(own, this.#outputBytesMax) : this.#outputBytesMax,
      abort: new AbortController(),
      thresholds: startThresholds(definition),
      throttle: startThrottle(shown),
      ttl: undefined,
      criticalSinceMs: undefined,
      cancelNext: nothing,
      cancelPublish: nothing,
      unsubscribe: nothing,
    };
    this.#checks.set(checkId, running);
    this.#begin(running);
    if (definition.deregisterCriticalServiceAfterNs > 0) this.#armReap();
  }

  /**
   * Replaces the definition of a check, or starts the check. An equal definition keeps the schedule, so that a
   * client that registers more often than the interval does not keep the check from running. As in Consul, a TTL is
   * restarted in any case.
   */
  replace(checkId: string, definition: CheckDefinition, shown: CheckResult): void {
    const present = this.#checks.get(checkId);
    if (present !== undefined && present.kind !== 'ttl' && sameDefinition(present.definition, definition)) {
      if (!sameResult(present.throttle.published, shown)) {
        if (shown.status !== 'critical') present.criticalSinceMs = undefined;
        this.#setThrottle(present, startThrottle(shown));
      }
      return;
    }
    this.stop(checkId);
    this.start(checkId, definition, shown);
  }

  /** Stops a check and cancels its run. Unknown ids are ignored. The check reports nothing any more. */
  stop(checkId: string): void {
    const running = this.#checks.get(checkId);
    if (running === undefined) return;
    this.#checks.delete(checkId);
    running.cancelNext();
    running.cancelPublish();
    running.unsubscribe();
    running.abort.abort();
  }

  /** Stops all checks. Resolves when no run holds any resource. */
  async stopAll(): Promise<void> {
    for (const checkId of this.#checks.keys()) this.stop(checkId);
    this.#cancelReap();
    this.#reaping = false;
    await Promise.all(this.#draining.values());
  }

  /** Takes the result that a client sends for a TTL check. The error is the body of Consul's 500. */
  beat(checkId: string, status: CheckStatus, output: string): Result<CheckResult, string> {
    const running = this.#checks.get(checkId);
    if (running === undefined || running.kind !== 'ttl') return err(noTtlText(checkId));
    const ttlMs = running.definition.ttlNs / nsPerMs;
    const beat = beatTtl(this.#ports.monoMs(), ttlMs, output, running.outputBytesMax);
    running.ttl = beat.state;
    this.#armTtl(running);
    this.#report(running, { status, output: beat.output });
    return ok(running.throttle.local);
  }

  /** Takes the result that another agent has for this check. It counts until the next one. Unknown ids are ignored. */
  adopt(checkId: string, result: CheckResult): void {
    const running = this.#checks.get(checkId);
    if (running !== undefined) this.#report(running, result);
  }

  /** Takes an update that a client sent to another agent, with what is left of its TTL. False: there is no such TTL check. */
  adoptTtl(checkId: string, result: CheckResult, leftMs: number): boolean {
    const running = this.#checks.get(checkId);
    if (running?.kind !== 'ttl') return false;
    const nowMs = this.#ports.monoMs();
    const { state, output } = beatTtl(nowMs, leftMs, result.output, running.outputBytesMax);
    const expired = expireTtl(state, nowMs);
    running.ttl = expired?.state ?? state;
    this.#armTtl(running);
    this.#report(running, expired ?? { status: result.status, output });
    return true;
  }

  /** The services that were critical for longer than one of their checks allows. */
  servicesDue(): readonly ServiceToDeregister[] {
    return servicesToDeregister(this.#ports.monoMs(), this.#reapEntries());
  }

  *#reapEntries() {
    for (const { checkId, definition, criticalSinceMs } of this.#checks.values()) {
      const { serviceId, deregisterCriticalServiceAfterNs } = definition;
      yield { checkId, serviceId, deregisterCriticalServiceAfterNs, criticalSinceMs };
    }
  }

  #armReap(): void {
    if (this.#reaping || this.#options.onServicesDue === undefined) return;
    this.#reaping = true;
    this.#cancelReap = this.#ports.setTimer(deregisterScanMs, () => {
      this.#reaping = false;
      const due = this.servicesDue();
      const left = [...this.#checks.values()].some(
        ({ definition }) => definition.deregisterCriticalServiceAfterNs > 0,
      );
      if (left) this.#armReap();
      if (due.length > 0) this.#options.onServicesDue?.(due);
    });
  }

  #begin(running: Running): void {
    switch (running.kind) {
      case 'ttl':
        running.ttl = startTtl(this.#ports.monoMs(), running.definition.ttlNs / nsPerMs);
        this.#armTtl(running);
        return;
      case 'alias':
        this.#beginAlias(running);
        return;
      case 'http':
      case 'tcp':
      case 'udp':
      case 'grpc':
      case 'h2ping':
        this.#beginProbe(running, this.#probes[running.kind], this.#network);
        return;
      case 'script':
      case 'docker': {
        const make = this.#options.scripts ? this.#probes[running.kind] : scriptsOff;
        this.#beginProbe(running, make, this.#scripts);
        return;
      }
      case 'os-service':
        this.#beginProbe(running, this.#probes[running.kind], this.#scripts);
        return;
      case undefined:
        // Registration refuses such a check. A check that was stored earlier shows that it cannot run.
        this.#beginProbe(running, unsupported, this.#network);
        return;
    }
  }

  #armTtl(running: Running): void {
    running.cancelNext();
    const { deadlineMs } = must(running.ttl, 'a TTL check has its clock');
    if (deadlineMs === undefined) return;
    const leftMs = Math.max(0, deadlineMs - this.#ports.monoMs());
    running.cancelNext = this.#ports.setTimer(leftMs, () => {
      const expired = expireTtl(must(running.ttl), this.#ports.monoMs());
      if (expired === undefined) {
        this.#armTtl(running);
        return;
      }
      running.ttl = expired.state;
      this.#report(running, expired);
    });
  }

  #beginAlias(running: Running): void {
    const { aliasNode, aliasService } = running.definition;
    const target: AliasTarget = { node: aliasNode, serviceId: aliasService };
    const look = (): void => {
      running.cancelNext();
      if (this.#checks.get(running.checkId) !== running) return;
      const view = this.#options.aliases.view(target);
      if (view !== undefined) this.#report(running, evaluateAlias(running.checkId, target, view));
      running.cancelNext = this.#ports.setTimer(aliasRefreshMs, look);
    };
    // Changes come in bursts, and a report may itself cause one. One evaluation per turn is enough.
    const lookSoon = (): void => {
      running.cancelNext();
      running.cancelNext = this.#ports.setTimer(0, look);
    };
    running.unsubscribe = this.#options.aliases.subscribe(target, lookSoon);
    lookSoon();
  }

  #beginProbe(running: Running, make: ProbeMaker, slots: Slots): void {
    const intervalMs = intervalOf(running.definition) / nsPerMs;
    const probe = make(running.definition, running.outputBytesMax);
    const schedule = (afterMs: number): void => {
      running.cancelNext = this.#ports.setTimer(afterMs, () => {
        void this.#run(running, probe, slots, () => schedule(intervalMs));
      });
    };
    // Starts after a random part of the interval, so that checks registered together do not run together.
    schedule(this.#ports.random() * intervalMs);
  }

  async #run(running: Running, probe: Probe, slots: Slots, next: () => void): Promise<void> {
    const { checkId } = running;
    const { signal } = running.abort;
    await this.#draining.get(checkId);
    if (signal.aborted) return;
    let free: () => void = nothing;
    const drained = new Promise<void>((resolve) => {
      free = resolve;
    });
    this.#draining.set(checkId, drained);
    try {
      await slots.run(async () => {
        const result = await runSafely(probe, signal, this.agentTls);
        if (!signal.aborted) this.#count(running, result);
        await result.settled;
      }, signal);
    } finally {
      this.#draining.delete(checkId);
      free();
    }
    if (!signal.aborted) next();
  }

  #count(running: Running, result: CheckResult): void {
    const counted = countResult(running.definition, running.thresholds, result.status);
    running.thresholds = counted.state;
    if (counted.status === undefined) return;
    this.#report(running, { status: counted.status, output: result.output });
  }

  #report(running: Running, seen: CheckResult): void {
    const discard = this.discardOutput;
    const output = discard ? '' : truncateOutput(seen.output, running.outputBytesMax + outputFrameBytesMax);
    const result: CheckResult = { status: seen.status, output };
    const nowMs = this.#ports.monoMs();
    if (result.status !== 'critical') running.criticalSinceMs = undefined;
    else running.criticalSinceMs ??= nowMs;
    const before = running.throttle.local;
    const { state, verdict } = observeResult(
      running.throttle,
      result,
      nowMs,
      this.#ports.random(),
      this.#updateIntervalMs,
    );
    if (verdict === 'same') return;
    this.#setThrottle(running, state);
    this.#options.onUpdate({
      checkId: running.checkId,
      ...result,
      statusChanged: before.status !== result.status,
      publish: verdict === 'publish',
    });
  }

  /** Sets the throttle's state, and the timer for its delayed publication. */
  #setThrottle(running: Running, state: ThrottleState): void {
    const { dueMs } = state;
    const rearm = dueMs !== running.throttle.dueMs;
    running.throttle = state;
    if (!rearm) return;
    running.cancelPublish();
    running.cancelPublish = nothing;
    if (dueMs === undefined) return;
    running.cancelPublish = this.#ports.setTimer(Math.max(0, dueMs - this.#ports.monoMs()), () => {
      const published = publishDue(running.throttle, Math.max(dueMs, this.#ports.monoMs()));
      if (published === undefined) return;
      running.throttle = published;
      const update = { checkId: running.checkId, ...published.local };
      this.#options.onUpdate({ ...update, statusChanged: false, publish: true });
    });
  }
}

function sameResult(a: CheckResult, b: CheckResult): boolean {
  return a.status === b.status && a.output === b.output;
}

function intervalOf(definition: CheckDefinition): Nanoseconds {
  return Math.max(definition.intervalNs, intervalNsMin);
}

/** Runs a probe. If it throws, which is a bug, the check is critical and shows the error. */
async function runSafely(
  probe: Probe,
  signal: AbortSignal,
  agentTls: TlsFiles | undefined,
): ReturnType<Probe> {
  try {
    return await probe(signal, agentTls);
  } catch (error) {
    const reason = errorText(error);
    return { status: 'critical', output: `check failed to run: ${reason}` };
  }
}

function scriptsOff(): Probe {
  const output = 'Scripts are disabled on this agent';
  return () => Promise.resolve({ status: 'critical', output });
}

function unsupported(): Probe {
  return () => Promise.resolve({ status: 'critical', output: 'Checks of this kind are not supported' });
}
