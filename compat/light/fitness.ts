import type { RunnerPorts } from '../checks/runner-ports.ts';
import { leaderlessMsMax } from '../../src/group/timing.ts';

/** Hosts move only to a gateway whose last good probe began within this time, so that they stay when all are slow. */
const soundMs = 1200;
/** Without a good probe for this long, the gateway's view of other machines is not to be trusted. */
const cutOffMs = 5000;
const openProbesMax = 20;

export interface FitnessOptions {
  /** Resolves with whether a write could succeed now: the disk responds, and so does a majority of the region's group. */
  readonly probe: () => Promise<boolean>;
  /** What else keeps this gateway from serving writes; undefined if nothing does. */
  readonly obstacle: () => string | undefined;
  readonly hasSlowDisk: () => boolean;
  readonly hasFullCore: () => boolean;
  /** A gateway is hindered if its last good probe is longer ago than an election takes. If omitted: the default timing. */
  readonly electionMs?: number;
  readonly ports: Pick<RunnerPorts, 'monoMs'>;
}

/** Finds out whether this gateway can serve its hosts, by trying again and again. */
export class Fitness {
  readonly #options: FitnessOptions;
  /** When the last good probe began and ended. Undefined while nothing is probed. */
  #good: { readonly beganMs: number; readonly endedMs: number } | undefined;
  #open = 0;
  #obstacle: string | undefined;

  constructor(options: FitnessOptions) {
    this.#options = options;
  }

  /** Why hosts should look for another gateway; undefined if they should stay. */
  get hindrance(): string | undefined {
    if (this.hasFullCore) return this.isCutOff ? 'it cannot write, and its core is full' : this.#obstacle;
    // Late successes mean a busy gateway or leader. A host that left would only take its load to the next one.
    const moment = this.#options.hasSlowDisk() ? 'beganMs' : 'endedMs';
    const isLate = this.#since(moment) > (this.#options.electionMs ?? leaderlessMsMax);
    return isLate
      ? 'it cannot write: it reaches no majority of its group, or its disk hangs'
      : this.#obstacle;
  }

  get hasFullCore(): boolean {
    return this.#options.hasFullCore();
  }

  get isSound(): boolean {
    return this.#since('beganMs') <= soundMs && this.#obstacle === undefined;
  }

  /** Its writes succeed, but wait for its disk. */
  get isMerelySlow(): boolean {
    return this.#options.hasSlowDisk() && this.#obstacle === undefined && !this.isCutOff;
  }

  /** Silent hosts may then be alive at a gateway that this one does not hear from. */
  get isCutOff(): boolean {
    return this.#since('endedMs') > cutOffMs;
  }

  /** To be called every `tickMs`. A datacenter without light agents needs no probes. */
  tick(isNeeded: boolean): void {
    const { probe, obstacle, ports } = this.#options;
    const beganMs = ports.monoMs();
    this.#good = isNeeded ? (this.#good ?? { beganMs, endedMs: beganMs }) : undefined;
    this.#obstacle = isNeeded ? obstacle() : undefined;
    if (!isNeeded || this.#open >= openProbesMax) return;
    this.#open += 1;
    void probe().then((isGood) => {
      this.#open -= 1;
      if (isGood && this.#good !== undefined)
        this.#good = { beganMs: Math.max(beganMs, this.#good.beganMs), endedMs: ports.monoMs() };
    });
  }

  #since(moment: 'beganMs' | 'endedMs'): number {
    return this.#good === undefined ? 0 : this.#options.ports.monoMs() - this.#good[moment];
  }
}
