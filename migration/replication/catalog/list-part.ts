import { Slots } from '../../../src/kernel/slots.ts';
import type { ReadMeta, ReadOptions } from '../../consul/read/consul-reader.ts';
import type { ReplicationDeps } from '../deps.ts';
import { provenIndex, type Look, type LookOptions, type Part } from '../follow/part.ts';
import { restAfter } from '../limits.ts';
import type { CatalogList } from '../reader/replication-reader.ts';

/** What came of storing a list. */
export interface StoredList {
  /** The entries that this list counts for the progress. */
  readonly items: number;
  /** The entries that cannot be copied, each with the reason. */
  readonly uncopied: readonly string[];
  /** False: the list must be read again soon, even if its index stays. */
  readonly isCertain: boolean;
}

/** A list, and the highest index of this replica before Consul was asked for it. */
export type AskedList<Item> = CatalogList<Item> & { readonly localIndex: number };

/** The entries of a list whose changes wake its watch: how many they are, and their highest `ModifyIndex`. */
export interface Wakers {
  readonly count: number;
  readonly index: number;
}

export interface ListSpec<Item> extends Pick<Part, 'role' | 'table' | 'isOutsideTable'> {
  /** For messages. */
  readonly name: string;
  /** If omitted: the list is its own probe. */
  readonly probe?: (options: ReadOptions) => Promise<ReadMeta>;
  read(options: ReadOptions): Promise<CatalogList<Item>>;
  /** If omitted: the delay of its watch is not measured. */
  wakersOf?(items: readonly Item[]): Wakers;
  /** `isThorough`: nothing is known from an earlier reading. */
  store(list: AskedList<Item>, isThorough: boolean, signal: AbortSignal): Promise<StoredList>;
  /** If omitted: `restAfter`, counted from the start of the reading. */
  readonly restMs?: (bytes: number) => number;
}

/** A longer scan is polled, because a watch sends the whole list when it times out. */
const watchedScanBytesMax = 256 * 1024;

/** A longer list is watched while it is read. */
const earlyWatchBytesMin = 100_000;

/**
 * One list of Consul's catalog.
 *
 * The index of a probe also rises with changes that do not wake its watch, such as the output of a check. A watch that is sent after
 * a long reading, with the index from before it, returns at once, and the list would be read over and over. So the next watch of
 * a long list is sent before the reading.
 */
export class ListPart<Item = unknown> implements Part {
  readonly role: Part['role'];
  readonly table: Part['table'];
  readonly isOutsideTable: boolean;
  bytes = 0;
  wakeIndex = 0;
  /** The index of the reading that is stored. Undefined: the next look reads the list. */
  storedIndex: number | undefined;
  /** Undefined: it was not read yet. */
  stored: StoredList | undefined;
  /** Consul said that it left entries out. They may never have been copied. */
  isFiltered = false;
  readonly #deps: ReplicationDeps;
  readonly #spec: ListSpec<Item>;
  readonly #storing = new Slots(1);
  #index = 0;
  #wakers: Wakers | undefined;
  /** Counts the calls of `forget`. A comparison that began before one is not enough. */
  #forgotten = 0;
  /** The watch that was sent before the last reading. `sent` resolves when the request budget has let it go. */
  #early: { readonly sent: Promise<void>; readonly ended: Promise<unknown> } | undefined;

  constructor(deps: ReplicationDeps, spec: ListSpec<Item>) {
    this.role = spec.role;
    this.table = spec.table;
    this.isOutsideTable = spec.isOutsideTable === true;
    this.#deps = deps;
    this.#spec = spec;
  }

  get probeBytes(): number {
    return this.#spec.probe === undefined ? this.bytes : 0;
  }

  get waitIndex(): number {
    return this.role === 'scan' && this.bytes > watchedScanBytesMax ? 0 : this.#index;
  }

  get hasWatch(): boolean {
    return this.#early !== undefined;
  }

  forget(): void {
    this.#forgotten += 1;
    this.storedIndex = undefined;
  }

  async look(options: LookOptions): Promise<Look> {
    const { gateway, limits, readSlots } = this.#deps;
    const { signal, waiting } = options;
    const spec = this.#spec;
    // After an early watch, the index is that of a later probe, and tells nothing about the watch's delay.
    const wakers = this.hasWatch ? undefined : this.#wakers;
    const isUnread = this.storedIndex === undefined && waiting === undefined;
    const probed = isUnread ? undefined : await this.#probe(options);
    const own = spec.probe === undefined ? await this.#read(options) : undefined;
    const seen = probed ?? own?.meta;
    const index = seen && provenIndex(seen, spec.name);
    if (probed !== undefined && index !== this.storedIndex) this.#watchEarly(index ?? 0, options);
    const seenMs = gateway.clock.monoMs();
    let [bytes, isChanged] = [own?.bytes ?? 0, false];
    const refresh = async (): Promise<void> => {
      if (index !== undefined) this.#index = Math.max(1, index);
      // The size of a list changes without its index when the token loses a permission.
      if (index !== undefined && index === this.storedIndex && (own?.bytes ?? this.bytes) === this.bytes)
        return;
      const list = own ?? (await this.#read({ signal }));
      [bytes, isChanged] = [list.bytes, true];
      await this.#store(list, index ?? provenIndex(list.meta, spec.name), signal);
    };
    await this.#storing.run(
      () => (this.role === 'data' ? readSlots.run(this.stored === undefined, refresh, signal) : refresh()),
      signal,
    );
    signal.throwIfAborted();
    if (waiting !== undefined) this.wakeIndex = index && wakers && this.#hasWoken(index, wakers) ? index : 0;
    const isCertain = !this.isFiltered && this.stored?.isCertain !== false;
    // A long reading has kept the pace by itself, and a whole rest after it would only add to the lag.
    const leftMs = Math.max(limits.restMs, restAfter(bytes, limits) - (gateway.clock.monoMs() - seenMs));
    return { isChanged, isCertain, bytes, restMs: spec.restMs?.(bytes) ?? leftMs };
  }

  /**
   * Whether the change with this index has woken the watch. The index also rises with other changes, and a watch returns with it when
   * Consul's leader changes. A reading after a probe may be newer than that index, so a removed entry says nothing there.
   */
  #hasWoken(index: number, before: Wakers): boolean {
    const now = this.#wakers;
    return now?.index === index || (this.#spec.probe === undefined && now?.count !== before.count);
  }

  async #read(options: ReadOptions): Promise<AskedList<Item>> {
    const localIndex = this.#deps.gateway.view.highestIndex();
    return { ...(await this.#spec.read(options)), localIndex };
  }

  async #probe(options: LookOptions): Promise<ReadMeta | undefined> {
    const { signal, waiting } = options;
    const early = this.#early;
    if (early === undefined || waiting === undefined) return this.#spec.probe?.(options);
    this.#early = undefined;
    await Promise.race([early.sent, early.ended]);
    waiting.watch?.onSend();
    await early.ended;
    waiting.watch?.onAnswer();
    // The response may be older than this look, so it proves nothing.
    return this.#spec.probe?.({ signal });
  }

  #watchEarly(index: number, { signal, waiting, keepWatch }: LookOptions): void {
    const { probe } = this.#spec;
    if (!waiting || !keepWatch || !probe || this.bytes < earlyWatchBytesMin) return;
    let onSend = (): void => undefined;
    const sent = new Promise<void>((resolve) => (onSend = resolve));
    const watch = { onSend, onAnswer: () => undefined };
    const ended = keepWatch(() => probe({ signal, waiting: { index, waitMs: waiting.waitMs, watch } }));
    // The look that takes the watch over reports its failure.
    ended.catch(() => undefined);
    this.#early = { sent, ended };
  }

  async #store(list: AskedList<Item>, index: number, signal: AbortSignal): Promise<void> {
    const forgotten = this.#forgotten;
    const stored = await this.#spec.store(list, this.storedIndex === undefined, signal);
    for (const entry of stored.uncopied.filter((each) => this.stored?.uncopied.includes(each) !== true))
      this.#deps.gateway.log.warn({ entry }, 'an entry of the catalog cannot be copied');
    this.stored = stored;
    this.#wakers = this.#spec.wakersOf?.(list.items);
    this.bytes = list.bytes;
    this.isFiltered = list.meta.filtered;
    this.#index = Math.max(1, index);
    this.storedIndex =
      stored.isCertain && !this.isFiltered && forgotten === this.#forgotten ? index : undefined;
  }
}
