import type { RunnerPorts } from '../checks/runner-ports.ts';
import type { GatewayList } from './gateway-list.ts';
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
/** An agent moves to a gateway that is this much nearer. For less load it accepts half of that in the other direction. */
const nearerMs = 50;
/** An agent moves to a gateway that has less than this share of the hosts of its own. */
const emptierShare = 0.8;

/** Chooses among an agent's gateways. It asks all at once, so that silent gateways cost no time. */
export class GatewayChoice {
  readonly #list: GatewayList;
  readonly #ready: (gateway: string) => Promise<Ready | Trouble>;
  readonly #ports: RunnerPorts;

  constructor(list: GatewayList, ready: (gateway: string) => Promise<Ready | Trouble>, ports: RunnerPorts) {
    this.#list = list;
    this.#ready = ready;
    this.#ports = ports;
  }

  /** The nearest sound gateway; else any that takes agents; else, with the problem, one that responds. */
  async nearest(present: string | undefined, failed: string | undefined): Promise<Choice> {
    const { all } = this.#list;
    const answers = new Map<string, Ready | Trouble>();
    const sound = await this.#firstSound(all, answers, failed, soundMsMax);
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

  /** For an agent whose gateway is hindered. Undefined: no other gateway is sound. */
  refuge(present: string): Promise<string | undefined> {
    return this.#firstSound(
      this.#list.all.filter((each) => each !== present),
      new Map(),
      undefined,
    );
  }

  /** A gateway that is clearly nearer than the present one, or as near and with clearly fewer hosts. `isComplete`: all were sound. */
  async better(
    present: string,
  ): Promise<{ readonly gateway: string | undefined; readonly isComplete: boolean }> {
    const startMs = this.#ports.monoMs();
    const ask = async (url: string) => {
      const answer = await this.#ready(url);
      const ms = this.#ports.monoMs() - startMs;
      return answer.kind === 'ready' && answer.isSound !== false
        ? [{ url, ms, hosts: answer.hosts ?? NaN }]
        : [];
    };
    const asked = this.#list.all.filter((url) => url === present || !this.#list.isOutdated(url));
    const all = (await Promise.all(asked.map(ask))).flat();
    const own = all.find(({ url }) => url === present);
    if (own === undefined) return { gateway: undefined, isComplete: false };
    const nearer = all.filter(({ ms }) => ms < own.ms - nearerMs).toSorted((a, b) => a.ms - b.ms);
    const emptier = all
      .filter(
        ({ ms, hosts }) =>
          ms < own.ms + nearerMs / 2 && hosts < Math.min(own.hosts - 1, own.hosts * emptierShare),
      )
      .toSorted((a, b) => a.hosts - b.hosts);
    return { gateway: (nearer[0] ?? emptier[0])?.url, isComplete: all.length === asked.length };
  }

  /** Collects the other answers in `answers`, in the order of their arrival. Gives up `waitMs` after a hindered gateway's answer. */
  #firstSound(
    gateways: readonly string[],
    answers: Map<string, Ready | Trouble>,
    failed: string | undefined,
    waitMs?: number,
  ): Promise<string | undefined> {
    return new Promise((resolve) => {
      if (gateways.length === 0) resolve(undefined);
      const ask = async (gateway: string): Promise<void> => {
        const answer = await this.#ready(gateway);
        answers.set(gateway, answer);
        const isSound = answer.kind === 'ready' && answer.isSound !== false;
        if (answer.kind === 'ready' && !isSound && waitMs !== undefined)
          cancels.push(this.#ports.setTimer(waitMs, () => resolve(undefined)));
        if (!isSound && answers.size < gateways.length) return;
        for (const cancel of cancels) cancel();
        resolve(isSound ? gateway : undefined);
      };
      const cancels = gateways.map((gateway) => {
        const lateMs = gateway === failed || this.#list.isOutdated(gateway) ? penaltyMs : 0;
        const afterMs = gateways.length === 1 ? 0 : lateMs + this.#ports.random() * equallyNearMs;
        return this.#ports.setTimer(afterMs, () => void ask(gateway));
      });
    });
  }
}
