import { plural } from '../../../compat/text/format.ts';
import type { SourceSelf } from '../../consul/read/consul-reader.ts';
import { upperBound95, wilson95 } from '../evidence/intervals.ts';
import { reportSchemaName, type Report, type ReportSample } from '../model.ts';
import { entryIgnoreRules } from '../rules/ignore-rules.ts';
import { resetsMax } from '../rules/recheck.ts';
import type { Redactor } from '../rules/redactor.ts';
import { namesOfDifference, rowOf, type MismatchKind, type SideEntry } from './entries.ts';
import type { SideCounts, SweepResult } from './sweep.ts';
import type { Sample, Totals } from './tally.ts';

/** A report of `migrate compare`, which always has these blocks. */
export type SweepReport = Report & {
  readonly coverage: {
    readonly seen: { readonly source: SideCounts; readonly target: SideCounts };
    readonly bytes: { readonly source: number; readonly target: number };
    readonly ignored: Readonly<Record<string, number>>;
  };
  readonly totals: { readonly byKind: Readonly<Record<MismatchKind, number>> };
};

export type SweepRun = {
  readonly id: string;
  readonly startedAtMs: number;
  readonly finishedAtMs: number;
  readonly toolVersion: string;
  readonly source: { readonly address: string; readonly self: SourceSelf };
  readonly target: { readonly address: string; readonly self: SourceSelf };
  readonly prefixes: readonly string[];
  readonly kv: boolean;
  readonly catalog: boolean;
  readonly recheckDelaysMs: readonly number[];
  readonly redactor: Redactor;
  /** Requests that had to be made again. */
  readonly retries: { readonly source: number; readonly target: number };
  readonly result: SweepResult;
};

export function sweepReport(run: SweepRun): SweepReport {
  const { result, redactor } = run;
  const totals = result.tally.total();
  return {
    schema: reportSchemaName,
    verdict: verdictOf(run, totals),
    run: {
      id: run.id,
      mode: 'sweep',
      startedAt: new Date(run.startedAtMs).toISOString(),
      finishedAt: new Date(run.finishedAtMs).toISOString(),
      durationMs: run.finishedAtMs - run.startedAtMs,
      tool: { name: 'grapevine', version: run.toolVersion },
      source: sideOf(run.source),
      target: sideOf(run.target),
      sampling: { kind: 'all' },
      reads: 'source, target, source; consistent',
      recheck: { delaysMs: run.recheckDelaysMs, resetsMax },
      rules: entryIgnoreRules,
      redaction: { mode: redactor.mode, secret: redactor.secretName },
    },
    coverage: {
      kv: run.kv,
      catalog: run.catalog,
      prefixes: run.kv ? run.prefixes : [],
      leaves: result.leaves,
      seen: result.seen,
      bytes: result.bytes,
      ignored: result.ignored,
      filteredByAcl: result.filtered,
    },
    totals: {
      ...totals,
      longestOpenMs: result.tally.longestOpenMs,
      retries: run.retries,
      rate: {
        value: totals.compared === 0 ? 0 : totals.persistent / totals.compared,
        wilson95: wilson95(totals.persistent, totals.compared),
        upper95: upperBound95(totals.persistent, totals.compared),
      },
    },
    prefixes: result.tally
      .rows()
      .map((row) => ({ ...row, upper95: upperBound95(row.persistent, row.compared) })),
    samples: result.tally.samples().map((sample) => sampleOf(redactor, sample)),
    notes: notesOf(run, totals),
  };
}

/** The verdict is never `equal` if some entries could not be decided or seen. */
function verdictOf(run: SweepRun, totals: Totals): Report['verdict'] {
  const { filtered } = run.result;
  const reasons: string[] = [];
  if (totals.persistent > 0) reasons.push(plural(totals.persistent, 'entry differs', 'entries differ'));
  if (totals.unchecked > 0)
    reasons.push(
      `${plural(totals.unchecked, 'differing entry was', 'differing entries were')} not checked again`,
    );
  if (totals.indeterminate > 0)
    reasons.push(`${plural(totals.indeterminate, 'entry', 'entries')} kept changing`);
  if (filtered.source) reasons.push('ACLs hid entries of Consul');
  if (filtered.target) reasons.push('ACLs hid entries of the target');
  if (totals.persistent > 0) return { result: 'different', reasons };
  return { result: reasons.length > 0 ? 'unknown' : 'equal', reasons };
}

function notesOf(run: SweepRun, totals: Totals): readonly string[] {
  const { result, redactor } = run;
  const notes: string[] = [];
  if (totals.compared > 0 && totals.persistent === 0) {
    notes.push(
      'Zero differences in n entries bound the rate at 3/n (95 %); they do not prove that it is zero.',
    );
  }
  if (totals.byKind.session > 0) {
    notes.push('Kind session: keys that a session holds on one side only. Held locks are never copied.');
  }
  if (run.source.self.aclsEnabled) {
    notes.push(
      'Consul has ACLs on: what the token may not see was not compared, and older Consuls do not say so.',
    );
  }
  if (totals.unchecked > 0)
    notes.push('Differences beyond a cap were counted at the first look, to bound memory.');
  if ((result.ignored['target-own-node'] ?? 0) > 0)
    notes.push("The nodes of the target's gateways were left out on both sides.");
  notes.push(
    'Each leaf is one atomic snapshot per side; leaves are read one after another, not at one index.',
  );
  notes.push(
    'Every entry was looked at once or until settled, so entries are the sample and need no bootstrap by key.',
  );
  if (redactor.mode === 'revealed') notes.push('REVEALED: this report holds keys and values in clear.');
  return notes;
}

function sampleOf(redactor: Redactor, sample: Sample): ReportSample {
  const { outcome, entry, key, difference, openMs } = sample;
  return {
    outcome,
    entry,
    mismatch: difference.kind,
    key: redactor.key(entry, key, rowOf(entry, key)),
    source: shownEntry(redactor, difference.source),
    target: shownEntry(redactor, difference.target),
    fields: namesOfDifference(difference.source, difference.target),
    looks: difference.recheck.looks,
    openMs,
  };
}

function shownEntry(redactor: Redactor, entry: SideEntry | undefined): ReportSample['source'] {
  if (entry === undefined) return null;
  const { length, content, modifyIndex, flags, session, text } = entry;
  return {
    length,
    hmac: redactor.hmac(content),
    modifyIndex,
    ...(entry.kind === 'kv' ? { flags: String(flags), held: session !== '' } : {}),
    ...(redactor.mode === 'revealed' && text !== null ? { text } : {}),
  };
}

function sideOf(side: { readonly address: string; readonly self: SourceSelf }): Report['run']['source'] {
  const { datacenter, nodeName, version } = side.self;
  return { address: side.address, datacenter, node: nodeName, version };
}
