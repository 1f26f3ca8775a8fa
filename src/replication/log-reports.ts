import type { OriginId } from '../crdt/log-entry.ts';
import { contiguousHead } from '../crdt/seq-ranges.ts';
import type { Instant } from '../kernel/instant.ts';
import type { Endpoint } from '../wire/endpoint.ts';
import type { GapRepair } from './gap-repair.ts';
import type { ReplicatedLog } from './log.ts';
import type { EntryBody } from './message-parts.ts';
import type { OriginTable } from './origin-table.ts';
import type { Outbox } from './outbox.ts';
import type { OwnHeadQuery } from './own-head-query.ts';
import type { OwnLog } from './own-log.ts';
import { hasEntriesLostBy, highestReusedSeq } from './seq-reuse.ts';
import type { ReplicationStats } from './stats.ts';
import type { LogAskMessage, LogTellMessage } from './sync-messages.ts';
import type { Topology } from './topology.ts';

export interface LogReportsOptions {
  readonly log: ReplicatedLog;
  readonly topology: Topology;
  readonly origins: OriginTable;
  readonly outbox: Outbox;
  readonly ownLog: OwnLog;
  readonly ownHeadQuery: OwnHeadQuery;
  readonly gapRepair: GapRepair;
  readonly stats: ReplicationStats;
}

/** Reports to the writer of a log how far it is known here, and whether seqs were used twice; takes in such reports. */
export class LogReports {
  readonly #options: LogReportsOptions;

  constructor(options: LogReportsOptions) {
    this.#options = options;
  }

  /** Tells the writer of entries where their seqs were seen here with other contents. */
  reportReusedSeqs(origin: OriginId, writerId: string, entries: readonly EntryBody[]): void {
    const { log, topology, outbox, stats } = this.#options;
    const seen = log.originLog(origin)?.seen ?? [];
    const head = highestReusedSeq(log, origin, seen, entries);
    const writer = head === undefined ? undefined : topology.peer(writerId);
    if (head === undefined || writer === undefined) return;
    stats.contradictions += 1;
    const by = topology.self.id;
    outbox.sendNow(writer.endpoint, 'packet', { kind: 'log-tell', by, origin, head, forked: true });
  }

  /** Responds to a writer that has just started. `head`: how far its log is known, here or elsewhere. */
  answer(from: Endpoint, message: LogAskMessage, head: number): void {
    const { log, topology, outbox } = this.#options;
    const by = topology.self.id;
    const { origin } = message;
    const forked = hasEntriesLostBy(log, message);
    outbox.sendNow(from, 'packet', { kind: 'log-tell', by, origin, head, forked });
  }

  receive({ by, origin, head, forked }: LogTellMessage, now: Instant): void {
    const { log, origins, ownLog, ownHeadQuery, gapRepair } = this.#options;
    ownHeadQuery.answered(by);
    if (origin === log.origin) {
      if (forked) ownLog.seqsReused(head);
      else ownLog.checkHead(head);
      return;
    }
    // It is about an earlier origin of this gateway, whose end may be missing here.
    const row = origins.find(origin);
    if (row === undefined) return;
    origins.learnHead(row, head);
    gapRepair.check(row, contiguousHead(origins.seen(row)), undefined, now.monoMs);
  }
}
