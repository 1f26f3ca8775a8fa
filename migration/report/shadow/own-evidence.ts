import type { PartContext } from '../../ports/parts.ts';
import type { EvidencePart } from '../evidence/snapshot.ts';
import { allTime, type EvidenceWindow } from '../evidence/window.ts';
import { loadEvidence, saveEvidence } from './evidence-store.ts';
import { inTime } from '../../../src/kernel/clock.ts';
import { ResponseCounts } from '../../../compat/wire/response-counts.ts';
import type { ShadowOptions } from './shadow-options.ts';
import type { ShadowParts } from './shadow-parts.ts';
import { StalenessMeter } from './staleness-meter.ts';

/** How often a report looks whether the re-checks that it waits for are done. */
const pollMs = 250;
/** How long counting waits at most until the gateways have agreed on a secret. */
const secretWaitMs = 2_500;
/** How long a report waits for the changes of the other gateways. */
const measureWaitMs = 2_000;

const caveats = [
  'A client is a token and an address: processes of one host that share a token count as one.',
  'Session guarantees and histories are judged by what passed through the gateway that judges, as far as it had time to look.',
  'After a cutover no read is compared with Consul, and session guarantees are not checked.',
  'Session guarantees are checked on reads of single keys, and index regressions on every compared read, except those that allow staleness.',
] as const;

/** This gateway's evidence as a whole: hands it to reports, and keeps it across restarts. */
export class OwnEvidence {
  readonly #context: PartContext;
  readonly #options: ShadowOptions;
  readonly #parts: ShadowParts;
  readonly #sent: ResponseCounts;
  readonly #staleness: StalenessMeter;

  constructor(
    context: PartContext,
    options: ShadowOptions,
    parts: ShadowParts,
    sent: ResponseCounts,
    staleness: StalenessMeter,
  ) {
    this.#context = context;
    this.#options = options;
    this.#parts = parts;
    this.#sent = sent;
    this.#staleness = staleness;
  }

  /** Adds the pending counts, and begins a new period of the evidence if one is due. */
  advance(): void {
    const {
      gateway: { clock },
      phases,
    } = this.#context;
    const { state, evidence, copy, intake, subjects } = this.#parts;
    this.#flush();
    const restartsMs = state.restarts.map(({ atMs }) => atMs);
    evidence.advance(clock.fleetMs(), restartsMs);
    copy.refresh(phases.rules.filter((rule) => this.#options.servesOldCopy?.(rule)));
    if (intake.isOpen) subjects.table.advance(clock.fleetMs(), restartsMs);
  }

  /** What has been counted in a window. With `endsNow`, changes that are overdue count too. */
  within(window = allTime, endsNow = window.toMs === null): EvidencePart {
    const { evidence, arrivals } = this.#parts;
    this.#flush();
    return {
      ...evidence.part(this.#context.gateway.clock.fleetMs(), window, endsNow ? arrivals.overdue() : []),
      peers: arrivals.feed.peers(),
    };
  }

  /** As `within`, after waiting up to `settleMs` for the re-checks of the differences that have been seen. */
  async forReport(window: EvidenceWindow, settleMs: number, withSubjects = false): Promise<EvidencePart> {
    if (withSubjects) await inTime(this.#context.gateway.clock, measureWaitMs, this.#staleness.measureAll());
    const counted = withSubjects && { subjects: this.#parts.subjects.within(window) };
    return { ...(await this.#settled(window, settleMs)), ...counted };
  }

  save(): Promise<void> {
    const { clock, log } = this.#context.gateway;
    const { fleetSecret, evidence, subjects } = this.#parts;
    const saved = {
      secret: fleetSecret.own,
      part: this.within(),
      periods: evidence.periods(clock.fleetMs()),
      subjects: subjects.table.saved(clock.fleetMs()),
    };
    return saveEvidence(this.#options.store, saved, log);
  }

  /** Loads what the last process saved. Nothing is counted before that. */
  async restore(): Promise<void> {
    const { gateway } = this.#context;
    const { fleetSecret, evidence, subjects, queue, intake } = this.#parts;
    const saved = await loadEvidence(this.#options.store, gateway.log);
    if (saved?.secret === undefined) {
      await Promise.race([fleetSecret.exchange(), gateway.clock.sleep(secretWaitMs, queue.signal)]);
    } else fleetSecret.restore(saved.secret);
    if (saved?.part.gateway.id === gateway.nodeId) evidence.resume(saved.part, saved.periods);
    subjects.open(saved?.part.gateway.id === gateway.nodeId ? saved.subjects : undefined);
    for (const caveat of caveats) evidence.note(caveat);
    intake.isOpen = true;
  }

  #flush(): void {
    const { intake, evidence } = this.#parts;
    intake.flush();
    if (intake.isOpen) evidence.responded(this.#sent.take());
  }

  /** Reads that come during the wait are left out, since their differences would need a wait too. */
  async #settled(window: EvidenceWindow, settleMs: number): Promise<EvidencePart> {
    const { clock } = this.#context.gateway;
    const { comparisons, evidence, queue, distinct } = this.#parts;
    if (window.toMs !== null) return this.within(window);
    let toMs: number | null = null;
    if (settleMs > 0 && comparisons !== undefined && comparisons.open > 0) {
      this.#flush();
      toMs = evidence.split(clock.fleetMs());
      const dueMs = clock.monoMs() + settleMs;
      while (comparisons.hasOpenBefore(toMs) && clock.monoMs() < dueMs && !queue.signal.aborted) {
        await clock.sleep(pollMs, queue.signal);
      }
    }
    return { ...this.within({ ...window, toMs }, true), distinct: distinct.within(window) };
  }
}
