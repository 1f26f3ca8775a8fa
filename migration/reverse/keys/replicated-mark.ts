import { hash } from 'node:crypto';
import { z } from 'zod';
import { parseJson } from '../../../compat/wire/go-json.ts';
import type { Row } from '../../../src/state/store.ts';
import type { Zones } from '../../../src/state/zones/zones.ts';
import { gatewayKey } from '../../consul/rules/gateway-keys.ts';
import type { SourceContinuityOptions } from './source-continuity.ts';

const saveEveryMs = 1000;
const shape = z.record(z.string(), z.number());

type Options = Pick<SourceContinuityOptions, 'gateway' | 'rule' | 'consul' | 'store' | 'leaderships'> & {
  readonly zones: Zones;
};

/**
 * Tells a group's next leader which writes its predecessors have replicated: all up to a stamp, for each zone and term. It is kept
 * at Consul, so a restore sets it back with the keys.
 *
 *     stamp 10   PUT a, replicated     the mark says 10
 *     stamp 20   PUT b, still queued   the leader dies
 *
 * If both keys differ at Consul, the next leader sends `b`, and knows that somebody else has written `a`.
 */
export class ReplicatedMark {
  readonly #options: Options;
  readonly #key: string;
  #inherited: Readonly<Record<string, number>> | undefined;
  readonly #unsaved = new Map<string, number>();
  #savedMs = -Infinity;

  constructor(options: Options) {
    this.#options = options;
    const name = [options.rule.prefix, ...options.leaderships.map(({ groupId }) => groupId)].join('\0');
    this.#key = gatewayKey.replicated(hash('sha256', name).slice(0, 16));
    // A single owner remembers each of its writes in its own database.
    if (options.leaderships.length === 0) this.#inherited = {};
  }

  async load(): Promise<void> {
    this.#inherited ??= decode((await this.#options.consul.readText(this.#key)).value);
  }

  /** Whether Consul had this version from an earlier leader. */
  covers(row: Row): boolean {
    return row.stamp <= (this.#inherited?.[this.#writerOf(row)] ?? 0);
  }

  /** To be called with each row that is taken from the queue. */
  note(row: Row): void {
    if (this.#options.leaderships.length === 0) return;
    const writer = this.#writerOf(row);
    this.#unsaved.set(writer, Math.max(row.stamp, this.#unsaved.get(writer) ?? 0));
  }

  get dueMs(): number {
    return this.#unsaved.size === 0 ? Infinity : this.#savedMs + saveEveryMs;
  }

  /** To be called only while Consul has every write. */
  async saveIfDue(): Promise<void> {
    const { gateway, consul, store, rule } = this.#options;
    if (gateway.clock.monoMs() < this.dueMs) return;
    this.#savedMs = gateway.clock.monoMs();
    const stored = await consul.readText(this.#key);
    const value = JSON.stringify({ ...decode(stored.value), ...Object.fromEntries(this.#unsaved) });
    // The progress key has another index if Consul was restored, or if another server leads.
    const unchanged = {
      key: gatewayKey.progress(gateway.nodeName, rule.prefix),
      index: store.progress(rule.prefix),
      value: '',
    };
    await consul.setText({ ...stored, value }, { unchanged });
    this.#unsaved.clear();
  }

  #writerOf({ key, term }: Row): string {
    return `${term} ${this.#options.zones.ofKey(key)?.value.prefix ?? ''}`;
  }
}

function decode(text: string): Readonly<Record<string, number>> {
  const json = parseJson(text);
  return (json.ok ? shape.safeParse(json.value).data : undefined) ?? {};
}
