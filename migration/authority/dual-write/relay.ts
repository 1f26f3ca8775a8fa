import { prefixEnd } from '../../../src/kernel/utf8-order.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { PhaseRule } from '../../../src/state/migration-phases.ts';
import type { MirrorRecord } from '../../../src/state/mirror.ts';
import type { GatewayPort } from '../../ports/gateway-port.ts';
import type { Phases } from '../../ports/parts.ts';
import { pagesInTurns } from '../../ports/slices.ts';
import { kvAbsence } from '../../source/rules/kv-record.ts';

/** Registers in one command at most. */
const recordsMax = 256;

/**
 * Stores here what the source decided. Answers why it could not; undefined: all of it is durable.
 *
 * `asked`: the rules when the source was asked. If authority went away and came back since, the answer is out of date, and
 * would count as the newest under the later term: it is not stored.
 */
export async function relay(
  gateway: GatewayPort,
  phases: Phases,
  records: readonly MirrorRecord[],
  asked: readonly PhaseRule[],
): Promise<string | undefined> {
  const { source } = phases;
  if (source === undefined) return 'the source is not known yet';
  if (phases.rules !== asked && records.some(({ key }) => hasMoved(phases.ofKey(key), asked))) {
    return 'the migration moved on while the source was asked';
  }
  const store = async (part: readonly MirrorRecord[]): Promise<string | undefined> => {
    try {
      const outcome = await gateway.propose({
        ...{ kind: 'mirror-apply', source: source.id, timeline: source.timeline, cursors: {} },
        records: part,
      });
      if (outcome.kind === 'refused') return outcome.message;
      if (outcome.kind !== 'mirror') return `unexpected outcome ${outcome.kind}`;
      const [conflict] = outcome.conflicts;
      return conflict && `${conflict.key} was written here under a higher term`;
    } catch (error) {
      return error instanceof Error ? error.message : String(error);
    }
  };
  const stored: Promise<string | undefined>[] = [];
  for (let at = 0; at < records.length; at += recordsMax) {
    stored.push(store(records.slice(at, at + recordsMax)));
  }
  return (await Promise.all(stored)).find((problem) => problem !== undefined);
}

/** What `relay` takes for `asked`. Where nothing has moved below these paths, it then need not look at each record of a tree. */
export function askedBelow(
  phases: Phases,
  paths: readonly string[],
  asked: readonly PhaseRule[],
): readonly PhaseRule[] {
  return paths.some((path) => phases.under(path).some((rule) => hasMoved(rule, asked)))
    ? asked
    : phases.rules;
}

function hasMoved(now: PhaseRule | undefined, asked: readonly PhaseRule[]): boolean {
  const then = asked.find(({ of, prefix }) => of === now?.of && prefix === now.prefix);
  return now !== undefined && then?.term !== now.term;
}

/** Deletions, at an index of the source, of the keys that are here below a prefix, but for those to `keep`. */
export async function absentBelow(
  gateway: GatewayPort,
  prefix: string,
  index: number,
  keep: (key: string) => boolean,
): Promise<readonly MirrorRecord[]> {
  const records: MirrorRecord[] = [];
  for await (const page of pagesInTurns(gateway.view.scanKeys(Kind.kv, prefix, prefixEnd(prefix)))) {
    for (const row of page) if (row.live && !keep(row.key)) records.push(kvAbsence(row.key, index));
  }
  return records;
}
