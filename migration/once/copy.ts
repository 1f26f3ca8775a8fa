// `migrate copy`, which copies a Consul into gateways that run no migration.
//
// Promise: the copy can be interrupted and repeated, and the summary counts every entry of either side exactly once.
//
// Mechanism: the command reads both sides over HTTP, leaf by leaf, judges them by the same pure rules as live replication
// (../replication/rules), and sends the differences in batches.
//
// Invariant: the target commits each batch together with the cursor and the counts, so a resumed run neither skips nor recounts
// an entry.

import type { ForkEvidence } from '../replication/rules/leaf-decision.ts';
import { ConnectionError } from '../consul/http/connection.ts';
import { copyCatalog, listSessions } from './copy-catalog.ts';
import { copyKv } from './copy-kv.ts';
import { CopyRun, type CopyOptions, type LeafEnd } from './copy-run.ts';
import type { CountsByKind } from './counts.ts';
import { cursorName, decodeCursor } from './cursor.ts';
import type { NoticeSummary } from './notices.ts';

export type CopySummary = {
  readonly end: 'done' | 'interrupted';
  readonly sourceId: string;
  readonly timeline: number;
  /** Why this run began a new timeline. Empty: it did not. */
  readonly fork: readonly ForkEvidence[];
  readonly resumed: boolean;
  readonly dryRun: boolean;
  readonly counts: CountsByKind;
  readonly notices: readonly NoticeSummary[];
  /** Bytes of values read at Consul. */
  readonly bytes: number;
  readonly startedAtMs: number;
  readonly tookMs: number;
};

/**
 * Copies Consul into a target. A copy can be repeated, and does not write again what the target has. After an interruption it
 * resumes from the cursor that the target committed last. Rejects with a ConnectionError when either side fails permanently.
 */
export async function copyFromConsul(options: CopyOptions): Promise<CopySummary> {
  const begunAtMs = options.clock.monoMs();
  const state = await options.target.state(options.sourceId);
  if (state.timeline === 0 && state.otherSources.length > 0) {
    const others = state.otherSources.join(', ');
    throw new ConnectionError(
      'refused',
      `the gateway already mirrors ${others}, and this source is ${options.sourceId}. ` +
        `If it is the same cluster with other servers, give "grapevine migrate copy" -source-id ${state.otherSources[0] ?? ''}`,
    );
  }
  const run = new CopyRun(options, state, decodeCursor(state.cursors[cursorName]));
  const fork: ForkEvidence[] = [];
  for (;;) {
    const end = await copyAll(run);
    if (end.kind === 'done') break;
    if (fork.length > 0) throw new Error(secondFork(end.evidence));
    fork.push(...end.evidence);
    await run.rebase();
  }
  return {
    end: run.interrupted ? 'interrupted' : 'done',
    sourceId: options.sourceId,
    timeline: run.timeline,
    fork,
    resumed: run.resumed,
    dryRun: options.dryRun,
    counts: run.counts,
    notices: run.notices.summary(),
    bytes: run.bytes,
    startedAtMs: run.startedAtMs,
    tookMs: Math.round(options.clock.monoMs() - begunAtMs),
  };
}

async function copyAll(run: CopyRun): Promise<LeafEnd> {
  const { kv, catalog } = run.options;
  try {
    if (kv && run.phase === 'kv') {
      const end = await copyKv(run);
      if (end.kind === 'fork') return end;
    }
    if (!run.interrupted) {
      if (run.phase === 'kv') {
        run.phase = 'catalog';
        run.position = null;
      }
      if (catalog) {
        const end = await copyCatalog(run);
        if (end.kind === 'fork') return end;
      }
    }
    if (!run.interrupted && kv) await listSessions(run);
  } catch (error) {
    // The user interrupted a request. What was done before it is committed below.
    if (!(run.interrupted && error instanceof ConnectionError && error.kind === 'aborted')) throw error;
  }
  await (run.interrupted ? run.commit() : run.finish());
  return { kind: 'done' };
}

function secondFork(evidence: readonly ForkEvidence[]): string {
  const [first] = evidence;
  const what =
    first === undefined
      ? ''
      : ` (${first.key}: held ${first.heldStamp}, source ${first.sourceIndex}, ${first.why})`;
  return `Consul contradicts itself again right after everything was read anew${what}: is it being restored?`;
}
