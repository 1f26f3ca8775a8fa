import type { RunnerPorts } from '../checks/runner-ports.ts';
import type { GatewayList } from './gateway-list.ts';
import { NearestRegion } from './nearest-region.ts';
import type { Readiness } from './protocol.ts';

/** `responds`: the gateway serves clients, though it takes no agents. */
export interface Trouble {
  readonly kind: 'trouble';
  readonly problem: string;
  readonly responds: boolean;
}

export type Ready = Readiness & { readonly kind: 'ready' };

export type Choice =
  | { readonly gateway: string; readonly problem?: undefined }
  | { readonly gateway: string | undefined; readonly problem: string };

/** Gateways whose round trips differ by less than this share the hosts among them. */
const equallyNearMs = 10;
/** The gateway that has just failed is asked this much later than the others. */
const penaltyMs = 500;
/** Once a hindered gateway would take it, an agent without a gateway waits this long for a sound one. Its host is about to turn critical. */
const soundMsMax = 1000;
/** Gateways of other regions are asked this much later. It is longer than `soundMsMax`, so an election at home drives no host away. */
const otherRegionMs = 1500;
/** Before a host moves to a nearer region or gateway, it measures this many times more. */
const confirmations = 4;
/** Within its region, an agent moves to a gateway that is this much nearer. For less load it accepts half of that in the other direction. */
const nearerMs = 50;
/** An agent moves to a gateway that has less than this share of the hosts of its own. */
const emptierShare = 0.8;

interface Sound {
  readonly url: string;
  readonly ms: number;
  readonly hosts: number;
}

interface Search {
  /** The gateway that has just failed. */
  readonly failed?: string | undefined;
  /** The search ends so long after a hindered gateway's response. */
  readonly waitMs?: number;
  readonly needsFastDisk?: boolean;
}

function canServe({ isSound, hasSlowDisk }: Ready, needsFastDisk: boolean): boolean {
  return isSound !== false && !(needsFastDisk && hasSlowDisk === true);
}

/**
 * Chooses among an agent's gateways. It asks all at once, so that silent gateways cost no time.
 *
 * A host uses the gateways of its home region. It takes refuge in another region while none of them can serve, and then returns. Its
 * home changes only for a region that is clearly nearer, and never for load.
 */
export class GatewayChoice {
  readonly #list: GatewayList;
  readonly #ready: (gateway: string) => Promise<Ready | Trouble>;
  readonly #ports: RunnerPorts;
  readonly #distances = new NearestRegion();

  constructor(list: GatewayList, ready: (gateway: string) => Promise<Ready | Trouble>, ports: RunnerPorts) {
    this.#list = list;
    this.#ready = ready;
    this.#ports = ports;
  }

  /** Whether the host has compared all regions that it knows, and found none nearer than its home. */
  get hasChosenRegion(): boolean {
    const { isPinned, regions } = this.#list;
    if (isPinned || regions.length < 2) return true;
    return regions.every((region) => this.#distances.isMeasured(region)) && this.nearerRegion === undefined;
  }

  /** The nearest sound gateway; else any that takes agents; else, with the problem, one that responds. */
  async nearest(present: string | undefined, failed: string | undefined): Promise<Choice> {
    const { all } = this.#list;
    const answers = new Map<string, Ready | Trouble>();
    const sound = await this.#firstSound(all, answers, { failed, waitMs: soundMsMax });
    const taking = [...answers].find(([, { kind }]) => kind === 'ready')?.[0];
    const gateway = sound ?? taking;
    if (gateway !== undefined) return { gateway };
    const troubles = all.map((each) => ({ url: each, ...(answers.get(each) as Trouble) }));
    const responding = troubles.filter(({ responds }) => responds).map(({ url }) => url);
    const problems = troubles.map(({ url, problem }) => `${url}: ${problem}`);
    return {
      gateway: responding.find((each) => each === present) ?? responding[0],
      problem: `no gateway takes this agent: ${problems.join('; ')}`,
    };
  }

  /** For an agent whose gateway is hindered. Undefined: no other gateway is sound. One slow disk is not left for another. */
  refuge(present: string, isMerelySlow = false): Promise<string | undefined> {
    const others = this.#list.all.filter((each) => each !== present);
    return this.#firstSound(others, new Map(), { needsFastDisk: isMerelySlow });
  }

  /**
   * A gateway of the host's home, if the present one is a refuge. Else one of a nearer region, which becomes the home. Else one that
   * is clearly nearer than the present one, or as near and with clearly fewer hosts. `isComplete`: all at home were sound, and no
   * other region can be nearer.
   */
  async better(
    present: string,
  ): Promise<{ readonly gateway: string | undefined; readonly isComplete: boolean }> {
    const list = this.#list;
    if (list.isInOtherRegion(present))
      return { gateway: (await this.#askRegion(list.home))?.url, isComplete: false };
    const asked = list.all.filter(
      (url) => url === present || !(list.isOutdated(url) || list.isInOtherRegion(url)),
    );
    const others = list.isPinned ? [] : list.regions.filter((region) => region !== list.home);
    const [answers] = await Promise.all([
      Promise.all(asked.map((url) => this.#ask(url))),
      Promise.all(others.map((region) => this.#askRegion(region))),
    ]);
    const newHome = await this.#changeHome(present);
    if (newHome !== undefined) return { gateway: newHome, isComplete: false };
    const sound = answers.filter((each) => each !== undefined);
    // A seed may have turned out to be in another region.
    const all = sound.filter(({ url }) => !list.isInOtherRegion(url));
    const own = all.find(({ url }) => url === present);
    if (own === undefined) return { gateway: undefined, isComplete: false };
    let nearer = all.filter(({ ms }) => ms < own.ms - nearerMs).toSorted((a, b) => a.ms - b.ms);
    // The present gateway may only have been busy for a moment.
    for (let round = 0; round < confirmations && nearer.length > 0; round++) {
      const again = (await this.#ask(present)) ?? own;
      nearer = nearer.filter(({ ms }) => ms < again.ms - nearerMs);
    }
    const emptier = all
      .filter(
        ({ ms, hosts }) =>
          ms < own.ms + nearerMs / 2 && hosts < Math.min(own.hosts - 1, own.hosts * emptierShare),
      )
      .toSorted((a, b) => a.hosts - b.hosts);
    const mayBeElsewhere = others.length > 0 && this.#distances.isFar(list.home ?? '');
    return {
      gateway: (nearer[0] ?? emptier[0])?.url,
      isComplete: sound.length === asked.length && !mayBeElsewhere,
    };
  }

  /** A region that is clearly nearer than the host's home, and will become its home. */
  get nearerRegion(): string | undefined {
    const { isPinned, home, regions } = this.#list;
    return isPinned || home === undefined ? undefined : this.#distances.nearerThan(home, regions);
  }

  /** Returns a sound gateway of the new home. */
  async #changeHome(present: string): Promise<string | undefined> {
    for (let round = 1; ; round++) {
      const region = this.nearerRegion;
      if (region === undefined) return undefined;
      await this.#ask(present);
      const there = await this.#askRegion(region);
      if (round < confirmations) continue;
      if (there === undefined || this.nearerRegion !== region) return undefined;
      this.#list.settle(region);
      return there.url;
    }
  }

  /** Asks one gateway of a region, by chance. */
  #askRegion(region: string | undefined): Promise<Sound | undefined> {
    const list = this.#list;
    const urls = list.all.filter((url) => list.regionOf(url) === region && !list.isOutdated(url));
    const url = urls[Math.floor(this.#ports.random() * urls.length)];
    return url === undefined ? Promise.resolve(undefined) : this.#ask(url);
  }

  async #ask(url: string): Promise<Sound | undefined> {
    const { answer, ms } = await this.#measure(url);
    return answer.kind === 'ready' && canServe(answer, true)
      ? { url, ms, hosts: answer.hosts ?? NaN }
      : undefined;
  }

  async #measure(url: string): Promise<{ readonly answer: Ready | Trouble; readonly ms: number }> {
    const startMs = this.#ports.monoMs();
    const answer = await this.#ready(url);
    const ms = this.#ports.monoMs() - startMs;
    if (answer.kind === 'ready' && !this.#list.isOutdated(url)) {
      if (answer.region !== undefined) this.#list.tell(url, answer.region);
      const region = this.#list.regionOf(url);
      if (region !== undefined) this.#distances.measured(region, ms);
    }
    return { answer, ms };
  }

  /** Collects the other answers in `answers`, in the order of their arrival. */
  #firstSound(
    gateways: readonly string[],
    answers: Map<string, Ready | Trouble>,
    { failed, waitMs, needsFastDisk = false }: Search,
  ): Promise<string | undefined> {
    return new Promise((resolve) => {
      if (gateways.length === 0) resolve(undefined);
      const ask = async (gateway: string): Promise<void> => {
        const { answer } = await this.#measure(gateway);
        answers.set(gateway, answer);
        const isSound = answer.kind === 'ready' && canServe(answer, needsFastDisk);
        if (answer.kind === 'ready' && !isSound && waitMs !== undefined)
          cancels.push(this.#ports.setTimer(waitMs, () => end(undefined)));
        if (isSound || answers.size === gateways.length) end(isSound ? gateway : undefined);
      };
      const end = (gateway: string | undefined): void => {
        for (const cancel of cancels) cancel();
        resolve(gateway);
      };
      const cancels = gateways.map((gateway) => {
        const lateMs = gateway === failed || this.#list.isOutdated(gateway) ? penaltyMs : 0;
        const otherRegionDelayMs = this.#list.isInOtherRegion(gateway) ? otherRegionMs : 0;
        const afterMs =
          gateways.length === 1 ? 0 : lateMs + otherRegionDelayMs + this.#ports.random() * equallyNearMs;
        return this.#ports.setTimer(afterMs, () => void ask(gateway));
      });
    });
  }
}
