import type { GatewayMember, GatewayPort } from '../ports/gateway-port.ts';
import { ask, serve, type ReplyOf, type RequestOf } from './calls.ts';
import { calls, changesMax } from './table.ts';

type Reply = ReplyOf<typeof calls.changes>;
export type ToldChange = Reply['changes'][number];

/** What this gateway knows of a gateway's changes. Times are monotonic. */
interface Writer {
  cursor?: RequestOf<typeof calls.changes>;
  /** It has told the changes that it made before this time, except perhaps those in `gap`. */
  heardMs: number;
  gap?: readonly [fromMs: number, toMs: number];
  /** When it last told a change, by the fleet's time. */
  changedMs: number;
  /** The latest calls. `aheadMs`: of its clock, if the link is equally slow both ways. */
  trips: readonly { readonly roundTripMs: number; readonly aheadMs: number }[];
}

interface Listener {
  /** When this gateway last failed to look at a commit. */
  readonly skippedMs: () => number;
  /** The change was made between these two monotonic times of this gateway. */
  readonly onChange: (
    change: ToldChange,
    earliestMs: number,
    latestMs: number,
    writer: GatewayMember,
  ) => void;
  /** A gateway has made so many changes that it no longer remembers. */
  readonly onForgotten: (many: number) => void;
}

const tripsKept = 8;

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

  constructor(gateway: GatewayPort, listener: Listener) {
    this.#gateway = gateway;
    this.#listener = listener;
    this.#run = gateway.clock.fleetMs();
    this.#sinceMs = gateway.clock.monoMs();
    serve(gateway, calls.changes, (cursor) => this.#reply(cursor));
  }

  add(change: ToldChange): void {
    this.#count += 1;
    if (this.#own.push(change) >= 2 * changesMax) this.#own = this.#own.slice(-changesMax);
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

  /** Since when changes may be untold that were made before `atMs`, by one gateway or by any. Infinity: all are told. */
  untoldSinceMs(atMs: number, nodeName?: string): number {
    const sinceMs = ({ heardMs, gap }: Writer): number =>
      gap !== undefined && gap[0] < atMs && atMs <= gap[1] ? gap[0] : heardMs < atMs ? heardMs : Infinity;
    return Math.min(
      ...[...this.#writers].map(([name, writer]) =>
        name === (nodeName ?? name) ? sinceMs(writer) : Infinity,
      ),
    );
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

  #reply(cursor: RequestOf<typeof calls.changes>): Reply {
    const { monoMs, fleetMs } = this.#gateway.clock;
    const news = this.#count - (cursor?.run === this.#run ? cursor.count : 0);
    const changes = news > 0 ? this.#own.slice(-Math.min(news, changesMax)) : [];
    const skippedMs = this.#listener.skippedMs();
    return {
      cursor: { run: this.#run, count: this.#count },
      monoMs: monoMs(),
      fleetMs: fleetMs(),
      skippedMs: Number.isFinite(skippedMs) ? skippedMs : null,
      forgotten: cursor ? Math.max(0, news - changes.length) : 0,
      changes,
    };
  }

  async #ask(member: GatewayMember): Promise<void> {
    const { clock, nodeId } = this.#gateway;
    const writer = this.#writers.get(member.nodeName) ?? { heardMs: this.#sinceMs, changedMs: 0, trips: [] };
    this.#writers.set(member.nodeName, writer);
    const [askedMs, isOwn, cursor] = [clock.monoMs(), member.nodeId === nodeId, writer.cursor ?? null];
    if (!isOwn && !member.alive) return;
    const reply = isOwn
      ? this.#reply(cursor)
      : await ask(this.#gateway, member.nodeName, calls.changes, cursor).catch(() => undefined);
    if (reply === undefined) return;
    const [least, most] = isOwn ? [0, 0] : this.#offsets(writer, reply, askedMs);
    const { heardMs, gap } = writer;
    if (reply.forgotten > 0) this.#listener.onForgotten(reply.forgotten);
    if (reply.forgotten > 0 || (reply.skippedMs ?? -Infinity) + most > heardMs)
      writer.gap = [gap?.[1] === heardMs ? gap[0] : heardMs, askedMs];
    for (const change of reply.changes) {
      // What a gateway catches up on after its start has kept no client waiting.
      if (cursor === null && change.atMs + most < heardMs) continue;
      writer.changedMs = clock.fleetMs();
      this.#listener.onChange(change, change.atMs - change.earlierMs + least, change.atMs + most, member);
    }
    writer.cursor = reply.cursor;
    writer.heardMs = askedMs;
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
