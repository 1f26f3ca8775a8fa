import { authorityOf, isCompared } from '../../../src/state/migration/phases.ts';
import type { PartContext } from '../../ports/parts.ts';
import { shadowLimits } from './limits.ts';
import { Task } from '../../../src/kernel/task.ts';
import type { ShadowParts } from './shadow-parts.ts';
import { OwnEvidence } from './own-evidence.ts';
import { StalenessMeter } from './staleness-meter.ts';

const tickMs = 250;
const secretEveryMs = 2_000;
/** How often the other gateways are asked for their changes. */
const measureEveryMs = 2_000;

/** The background work of shadow reads: it follows the rules and the members, measures, and saves the evidence. */
export class ShadowUpkeep {
  readonly #context: PartContext;
  readonly #parts: ShadowParts;
  readonly #own: OwnEvidence;
  readonly #staleness: StalenessMeter;
  readonly #unreachable = new Set<string>();
  readonly #stops: (() => void)[] = [];
  #running: Promise<void> | undefined;
  /** Names Consul's timeline and the owner of each rule. Versions can be compared while this text stays the same. */
  #comparableVersions = '';
  /** When it was last noted that this gateway is ready to compare. */
  #notedMs = -Infinity;
  #measuredMs = -Infinity;
  #exchangedMs = -Infinity;
  #savedMs = 0;

  constructor(context: PartContext, parts: ShadowParts, own: OwnEvidence, staleness: StalenessMeter) {
    this.#context = context;
    this.#parts = parts;
    this.#own = own;
    this.#staleness = staleness;
  }

  start(): void {
    const { gateway, phases } = this.#context;
    const { intake, gatewayVersions } = this.#parts;
    this.#onRules();
    this.#stops.push(
      gateway.onCommit((touched) => intake.guarded(() => gatewayVersions.committed(touched))),
      phases.onChange(() => intake.guarded(() => this.#onRules())),
      gateway.onGatewaysChanged(() => this.#onGateways()),
    );
    this.#running = this.#run();
  }

  async stop(): Promise<void> {
    for (const stop of this.#stops.splice(0)) stop();
    await this.#parts.queue.stop();
    await this.#running;
    if (this.#parts.intake.isOpen) await this.#own.save();
  }

  /** See `Shadow.splitAt`. */
  splitAt(restarts: ShadowParts['state']['restarts']): void {
    this.#parts.state.restarts = restarts;
    this.#notedMs = -Infinity;
    this.#own.advance();
  }

  async #run(): Promise<void> {
    const { clock, log } = this.#context.gateway;
    await this.#own.restore();
    this.#savedMs = clock.monoMs();
    const onProblem = (why: string): void => log.error({ why }, 'the upkeep of shadow reads failed');
    await new Task(clock, { round: () => this.#round(), retryMs: tickMs, onProblem }).runUntil(
      this.#parts.queue.signal,
    );
  }

  async #round(): Promise<number> {
    const { gateway, phases } = this.#context;
    const { clock } = gateway;
    const {
      state,
      queue,
      intake,
      guarantees,
      arrivals,
      areClientsSlow,
      watch,
      dnsReads,
      fleetSecret,
      evidence,
    } = this.#parts;
    await clock.sleep(tickMs, queue.signal);
    // In a large fleet a gateway still makes only one call for each tick.
    if (
      state.isMigrating &&
      clock.monoMs() - this.#measuredMs >= Math.max(measureEveryMs, tickMs * gateway.gateways().length)
    ) {
      this.#measuredMs = clock.monoMs();
      void this.#staleness.measure(measureEveryMs / 2);
    }
    intake.guarded(() => {
      this.#own.advance();
      guarantees.tick(clock.monoMs());
      arrivals.tick();
      if (!areClientsSlow()) watch.tick();
      dnsReads.tick();
    });
    if (clock.monoMs() - this.#exchangedMs >= secretEveryMs) {
      this.#exchangedMs = clock.monoMs();
      void fleetSecret.exchange();
    }
    if (clock.monoMs() - this.#notedMs >= shadowLimits.noteListeningEveryMs) {
      this.#notedMs = clock.monoMs();
      for (const { of, prefix, phase } of phases.rules)
        if (isCompared(phase)) evidence.listening({ of, prefix, phase }, clock.fleetMs());
    }
    if (clock.monoMs() - this.#savedMs < shadowLimits.persistEveryMs) return 0;
    await this.#own.save();
    this.#savedMs = clock.monoMs();
    return 0;
  }

  /** Forgets versions that can no longer be compared: their keys have moved to the other side, or Consul has a new timeline. */
  #onRules(): void {
    const { phases } = this.#context;
    const { state, guarantees } = this.#parts;
    state.isMigrating = phases.rules.some(({ phase }) => phase !== 'final');
    this.#notedMs = -Infinity;
    const now = JSON.stringify([
      phases.source ?? null,
      phases.rules.map(({ of, prefix, phase }) => [of, prefix, authorityOf(phase)]),
    ]);
    if (now === this.#comparableVersions) return;
    this.#comparableVersions = now;
    guarantees.clear();
  }

  /** Marks when a gateway fails and when it is back, since that may explain differences. */
  #onGateways(): void {
    const { gateway } = this.#context;
    for (const { nodeName, alive } of gateway.gateways()) {
      if (alive !== this.#unreachable.has(nodeName)) continue;
      if (alive) this.#unreachable.delete(nodeName);
      else this.#unreachable.add(nodeName);
      this.#parts.evidence.mark({
        atMs: gateway.clock.fleetMs(),
        what: alive ? 'gateway-up' : 'gateway-down',
        detail: nodeName,
      });
    }
  }
}
