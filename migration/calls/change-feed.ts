import type { GatewayMember, GatewayPort } from '../ports/gateway-port.ts';
import { ask, serve, type ReplyOf, type RequestOf } from './calls.ts';
import { calls, changesMax } from './table.ts';

type Reply = ReplyOf<typeof calls.changes>;
export type ToldChange = Reply['changes'][number];

/** What this gateway knows of a gateway's changes. Times are monotonic. */
interface Writer {
  cursor?: RequestOf<typeof calls.changes>;
  /** It has told the changes that it made before this time, except perhaps some since the start of a gap. */
  heardMs: number;
  /** The oldest first. A gap ends once this gateway has the writer's log, and with it the untold changes. */
  gaps: { readonly fromMs: number; toMs: number }[];
  /** When it last told a change, by the fleet's time. */
  changedMs: number;
  /** The latest calls. `aheadMs`: how far that gateway's clock is ahead, if the link is equally slow both ways. */
  trips: readonly { readonly roundTripMs: number; readonly aheadMs: number }[];
}

interface Listener {
  /** When this gateway last failed to look at a commit. */
  readonly skippedMs: () => number;
  /** The change was made between these two monotonic times of this gateway. Returns false if there is no room for it. */
  readonly onChange: (
    change: ToldChange,
    earliestMs: number,
    latestMs: number,
    writer: GatewayMember,
  ) => boolean;
  /** A gateway has made changes that it does not tell. `latest`: the last one that it does tell. */
  readonly onUntold: (many: number, latest: ToldChange | undefined) => void;
}

const tripsKept = 8;
/** One round of replies to all gateways of other regions takes at most this, which is about 0.4 Mbit/s. */
const farBytesMax = 96 * 1024;
/** The size of a change on the wire, without its names. */
const changeBytes = 130;
/** How long a poll lets a writer's log arrive, and how long a gap is kept for the reads that are still being compared. */
const [logWaitMs, gapKeptMs] = [2000, 30_000];

/**
 * Lets each gateway learn which changes all gateways have made, and when. Replication does not tell that: a version from Consul has
 * no time, and a change that does not arrive leaves no trace.
 *
 * A writer's time is converted in two ways: as if both clocks agreed, and as if the link were equally slow both ways. The results
 * are the bounds of the time. A clock that the round trip contradicts is not used.
 */
export class ChangeFeed {
  readonly #gateway: GatewayPort;
  readonly #listener: Listener;
  readonly #run: number;
  readonly #writers = new Map<string, Writer>();
  #sinceMs: number;
  #own: ToldChange[] = [];
  #count = 0;
  #skipped = 0;

  constructor(gateway: GatewayPort, listener: Listener) {
    this.#gateway = gateway;
    this.#listener = listener;
    this.#run = gateway.clock.fleetMs();
    this.#sinceMs = gateway.clock.monoMs();
    serve(gateway, calls.changes, (cursor, from) => this.#reply(cursor, from));
  }

  add(change: ToldChange): void {
    this.#count += 1;
    if (this.#own.push(change) >= 2 * changesMax) this.#own = this.#own.slice(-changesMax);
  }

  /** This gateway has made changes that it had no time to look at. */
  skip(many: number): void {
    this.#skipped += many;
  }

  /** Asks every live gateway once, this one too. Never rejects. Calls must not overlap. */
  async poll(): Promise<void> {
    const members = this.#gateway.gateways();
    const nowMs = this.#gateway.clock.monoMs();
    for (const name of this.#writers.keys())
      if (!members.some(({ nodeName }) => nodeName === name)) this.#writers.delete(name);
    await Promise.all(members.map((member) => this.#ask(member)));
    this.#sinceMs = nowMs;
  }

  /** Since when these gateways may have made changes that they have not told, and that were missing at `atMs`. Infinity: none. */
  untoldSinceMs(atMs: number, isWriter: (nodeName: string) => boolean): number {
    const sinceMs = ({ heardMs, gaps }: Writer): number =>
      gaps.find(({ fromMs, toMs }) => fromMs < atMs && atMs <= toMs)?.fromMs ??
      (heardMs < atMs ? heardMs : Infinity);
    return Math.min(...[...this.#writers].map(([name, each]) => (isWriter(name) ? sinceMs(each) : Infinity)));
  }

  /** The gateways that have responded, with the shortest of the latest round trips. */
  peers(): { name: string; roundTripMs: number; changedMs: number }[] {
    return [...this.#writers]
      .filter(([name, { trips }]) => trips.length > 0 && name !== this.#gateway.nodeName)
      .map(([name, { trips, changedMs }]) => ({
        name,
        changedMs,
        roundTripMs: Math.min(...trips.map((each) => each.roundTripMs)),
      }));
  }

  #reply(cursor: RequestOf<typeof calls.changes>, asker?: string): Reply {
    const gateway = this.#gateway;
    const known = cursor?.run === this.#run ? cursor : { count: 0, skipped: 0 };
    const news = this.#count - known.count;
    let bytes = this.#bytesFor(asker);
    const kept = news > 0 ? this.#own.slice(-Math.min(news, changesMax)) : [];
    const tooMany = kept.findLastIndex(
      ({ key, service }) => (bytes -= changeBytes + key.length + service.length) < 0,
    );
    const changes = kept.slice(tooMany + 1);
    const skippedMs = this.#listener.skippedMs();
    return {
      cursor: { run: this.#run, count: this.#count, skipped: this.#skipped },
      monoMs: gateway.clock.monoMs(),
      fleetMs: gateway.clock.fleetMs(),
      skippedMs: Number.isFinite(skippedMs) ? skippedMs : null,
      untold: Math.max(0, news - changes.length + this.#skipped - known.skipped),
      heads: [gateway.ownHead(), ...gateway.leaderships().map((each) => each.head())],
      changes,
    };
  }

  /** The link to another region may be narrow, and every gateway behind it asks for itself. */
  #bytesFor(asker: string | undefined): number {
    const members = this.#gateway.gateways();
    const own = members.find(({ nodeId }) => nodeId === this.#gateway.nodeId);
    const far = members.filter(({ region }) => region !== own?.region);
    return far.some(({ nodeId }) => nodeId === asker) ? farBytesMax / far.length : Infinity;
  }

  async #ask(member: GatewayMember): Promise<void> {
    const { clock, nodeId } = this.#gateway;
    const writer = this.#writers.get(member.nodeName) ?? {
      heardMs: this.#sinceMs,
      gaps: [],
      changedMs: 0,
      trips: [],
    };
    this.#writers.set(member.nodeName, writer);
    const [askedMs, isOwn, cursor] = [clock.monoMs(), member.nodeId === nodeId, writer.cursor ?? null];
    if (!isOwn && !member.alive) return;
    const reply = isOwn
      ? this.#reply(cursor)
      : await ask(this.#gateway, member.nodeName, calls.changes, cursor).catch(() => undefined);
    if (reply === undefined) return;
    const [least, most] = isOwn ? [0, 0] : this.#offsets(writer, reply, askedMs);
    const { heardMs } = writer;
    if (reply.untold > 0 && cursor !== null) this.#listener.onUntold(reply.untold, reply.changes.at(-1));
    let hasGap = reply.untold > 0 || (reply.skippedMs ?? -Infinity) + most > heardMs;
    for (const change of reply.changes) {
      // What a gateway catches up on after its start has kept no client waiting.
      if (cursor === null && change.atMs + most < heardMs) continue;
      writer.changedMs = clock.fleetMs();
      const earliestMs = change.atMs - change.earlierMs + least;
      if (!this.#listener.onChange(change, earliestMs, change.atMs + most, member)) hasGap = true;
    }
    writer.cursor = reply.cursor;
    writer.heardMs = askedMs;
    writer.gaps = writer.gaps.filter(({ toMs }) => toMs > askedMs - gapKeptMs);
    if (hasGap) writer.gaps.push({ fromMs: heardMs, toMs: Infinity });
    if (writer.gaps.at(-1)?.toMs === Infinity) void this.#endGaps([...writer.gaps], reply.heads);
  }

  /** If the logs do not arrive in time, the gaps stay open, and the next poll tries again. */
  async #endGaps(gaps: Writer['gaps'], heads: Reply['heads']): Promise<void> {
    const logs = await Promise.allSettled(
      heads.map(({ origin, seq }) => this.#gateway.untilSeen(origin, seq, logWaitMs)),
    );
    if (logs.some(({ status }) => status === 'rejected')) return;
    for (const gap of gaps) gap.toMs = Math.min(gap.toMs, this.#gateway.clock.monoMs());
  }

  /** The bounds of what must be added to the writer's monotonic time. */
  #offsets(writer: Writer, reply: Reply, askedMs: number): readonly [number, number] {
    const { monoMs, fleetMs } = this.#gateway.clock;
    const roundTripMs = monoMs() - askedMs;
    const aheadMs = reply.fleetMs - (fleetMs() - roundTripMs / 2);
    // Earlier calls that this one contradicts were made before a clock stepped.
    const valid = writer.trips.filter(
      (each) => Math.abs(each.aheadMs - aheadMs) <= (each.roundTripMs + roundTripMs) / 2 + 2,
    );
    writer.trips = [...valid, { roundTripMs, aheadMs }].slice(-tripsKept);
    const best = writer.trips.reduce((a, b) => (b.roundTripMs <= a.roundTripMs ? b : a));
    const byClocks = reply.fleetMs - reply.monoMs - (fleetMs() - monoMs());
    const byLink = byClocks - best.aheadMs;
    const other = Math.abs(best.aheadMs) <= best.roundTripMs / 2 + 1 ? byClocks : byLink;
    return [Math.min(byLink, other), Math.max(byLink, other)];
  }
}
