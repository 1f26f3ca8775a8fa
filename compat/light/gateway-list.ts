import * as z from 'zod/mini';
import type { Peers } from './protocol.ts';

export interface GatewayListOptions {
  /** `grapevine.gateways`, as it is now. */
  readonly seeds: () => readonly string[];
  /** One URL for each address of a seed's DNS name. Never rejects. */
  readonly resolve?: (seed: string) => Promise<readonly string[]>;
  /** Keeps a text over restarts. */
  readonly kept?: { get(): string | undefined; set(text: string): void };
}

interface Learned {
  /** The seeds that were configured at the time. */
  readonly seeds: string;
  readonly byRegion: Readonly<Record<string, readonly string[]>>;
}

const learnedForm = z.object({ seeds: z.string(), byRegion: z.record(z.string(), z.array(z.url())) });

/** A damaged list is learned again from the seeds. */
function parseLearned(text: string): Learned {
  try {
    return learnedForm.parse(JSON.parse(text));
  } catch {
    return { seeds: '', byRegion: {} };
  }
}

const schemeOf = (url: string): string => url.slice(0, url.indexOf(':'));
const isLoopback = (url: string): boolean => /^\w+:\/\/(127\.|\[::1\]|localhost\b)/.test(url);

/** The gateways that an agent may ask: its seeds, and those that gateways have named. */
export class GatewayList {
  readonly #options: GatewayListOptions;
  readonly #resolved = new Map<string, readonly string[]>();
  #learned: Learned;

  constructor(options: GatewayListOptions) {
    this.#options = options;
    this.#learned = parseLearned(options.kept?.get() ?? '');
  }

  /** The region of the first gateway that the agent has attached to with these seeds. */
  get firstRegion(): string | undefined {
    return Object.keys(this.#learned.byRegion)[0];
  }

  get all(): readonly string[] {
    const seeds = this.#seeds;
    // An agent that was changed to HTTPS must not fall back to HTTP.
    const learned = Object.values(this.#learned.byRegion)
      .flat()
      .filter((url) => seeds.some((seed) => schemeOf(seed) === schemeOf(url)));
    return [...new Set([...seeds, ...learned])];
  }

  /** Whether a gateway was learned before the seeds were changed. It may belong to a fleet that the operator has left. */
  isOutdated(url: string): boolean {
    return this.#learned.seeds !== this.#options.seeds().join() && !this.#seeds.includes(url);
  }

  /** Looks up the seeds' names again. */
  async refresh(): Promise<void> {
    const { seeds, resolve } = this.#options;
    const lookUp = async (seed: string): Promise<void> => {
      const urls = (await resolve?.(seed)) ?? [];
      if (urls.length > 0) this.#resolved.set(seed, urls.length > 1 ? urls : [seed]);
    };
    await Promise.all(seeds().map(lookUp));
  }

  /** Takes what the gateway `from` has said. A loopback address of another machine would be this agent's own. */
  learn(from: string, { region, urls }: Peers): void {
    const usable = urls.filter(
      (url) => schemeOf(url) === schemeOf(from) && (isLoopback(from) || !isLoopback(url)),
    );
    const seeds = this.isOutdated(from) ? this.#learned.seeds : this.#options.seeds().join();
    const before = seeds === this.#learned.seeds ? this.#learned.byRegion : {};
    const learned = { seeds, byRegion: { ...before, [region]: usable } };
    const text = JSON.stringify(learned);
    if (text !== JSON.stringify(this.#learned)) this.#options.kept?.set(text);
    this.#learned = learned;
  }

  get #seeds(): readonly string[] {
    return this.#options.seeds().flatMap((seed) => this.#resolved.get(seed) ?? seed);
  }
}
