import * as z from 'zod/mini';
import type { Peers } from './protocol.ts';

export interface GatewayListOptions {
  /** `grapevine.gateways`, as it is now. */
  readonly seeds: () => readonly string[];
  /** `grapevine.region`. */
  readonly pinned?: string | undefined;
  /** One URL for each address of a seed's DNS name. Never rejects. */
  readonly resolve?: (seed: string) => Promise<readonly string[]>;
  /** Keeps a text over restarts. */
  readonly kept?: { get(): string | undefined; set(text: string): void };
}

interface Learned {
  /** The seeds that were configured at the time. */
  readonly seeds: string;
  readonly byRegion: Readonly<Record<string, readonly string[]>>;
  readonly home: string | undefined;
}

const learnedForm = z.object({
  seeds: z.string(),
  byRegion: z.record(z.string(), z.array(z.url())),
  home: z.optional(z.string()),
});

/** A damaged list is learned again from the seeds. */
function parseLearned(text: string): Learned {
  try {
    const learned = learnedForm.parse(JSON.parse(text));
    // A list that release 0.7 has stored names no home, which is then its first region.
    return { ...learned, home: learned.home ?? Object.keys(learned.byRegion)[0] };
  } catch {
    return { seeds: '', byRegion: {}, home: undefined };
  }
}

const schemeOf = (url: string): string => url.slice(0, url.indexOf(':'));
const isLoopback = (url: string): boolean => /^\w+:\/\/(127\.|\[::1\]|localhost\b)/.test(url);

/** The gateways that an agent may ask, with their regions: its seeds, and those that gateways have named. */
export class GatewayList {
  readonly #options: GatewayListOptions;
  readonly #resolved = new Map<string, readonly string[]>();
  /** What gateways have said of themselves. A seed may have another address than the one that they name. */
  readonly #told = new Map<string, string>();
  #learned: Learned;

  constructor(options: GatewayListOptions) {
    this.#options = options;
    this.#learned = parseLearned(options.kept?.get() ?? '');
  }

  /** The region where the host belongs. Undefined: it has not attached with these seeds yet. */
  get home(): string | undefined {
    if (this.isPinned) return this.#options.pinned;
    if (this.#learned.seeds !== this.#options.seeds().join()) return undefined;
    return this.#learned.home;
  }

  /** A host that is pinned to a region without gateways chooses as any other host does. */
  get isPinned(): boolean {
    return this.regions.some((region) => region === this.#options.pinned);
  }

  get regions(): readonly string[] {
    return [...new Set([...Object.keys(this.#learned.byRegion), ...this.#told.values()])];
  }

  regionOf(url: string): string | undefined {
    return (
      this.#told.get(url) ??
      Object.entries(this.#learned.byRegion).find(([, urls]) => urls.includes(url))?.[0]
    );
  }

  /** Whether a gateway is known to be outside the host's home. */
  isInOtherRegion(url: string): boolean {
    const { home } = this;
    return home !== undefined && (this.regionOf(url) ?? home) !== home;
  }

  /** Whether a new host with the same seeds would find a gateway of this host's home. Undefined: no seed's region is known. */
  get hasHomeSeed(): boolean | undefined {
    const regions = this.#seeds.flatMap((url) => this.regionOf(url) ?? []);
    return regions.length === 0 ? undefined : regions.some((region) => region === this.home);
  }

  tell(url: string, region: string): void {
    this.#told.set(url, region);
  }

  /** Makes a region the host's home. */
  settle(home: string): void {
    this.#keep({ ...this.#learned, home });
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
  learn(from: string, { others, ...own }: Peers): void {
    const isUsable = (url: string): boolean =>
      schemeOf(url) === schemeOf(from) && (isLoopback(from) || !isLoopback(url));
    const byRegion = Object.fromEntries(
      [own, ...others].map(({ region, urls }) => [region, urls.filter(isUsable)]),
    );
    const seeds = this.isOutdated(from) ? this.#learned.seeds : this.#options.seeds().join();
    const isSameFleet = seeds === this.#learned.seeds;
    const before = isSameFleet ? this.#learned.home : undefined;
    const home = before !== undefined && Object.hasOwn(byRegion, before) ? before : own.region;
    for (const [url, region] of this.#told) if (!Object.hasOwn(byRegion, region)) this.#told.delete(url);
    this.tell(from, own.region);
    this.#keep({ seeds, byRegion, home });
  }

  #keep(learned: Learned): void {
    const text = JSON.stringify(learned);
    if (text !== JSON.stringify(this.#learned)) this.#options.kept?.set(text);
    this.#learned = learned;
  }

  get #seeds(): readonly string[] {
    return this.#options.seeds().flatMap((seed) => this.#resolved.get(seed) ?? seed);
  }
}
