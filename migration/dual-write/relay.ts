import { errorText } from '../../src/kernel/error-text.ts';
import { scheduler } from '../../src/runtime/scheduler.ts';
import type { PhaseRule } from '../../src/state/migration/phases.ts';
import type { MirrorRecord } from '../../src/state/migration/mirror.ts';
import { keysBelow, scanKeys } from '../../src/state/scan-rows.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';
import type { PartContext, Phases } from '../ports/parts.ts';
import { kvAbsence } from '../consul/rules/kv-record.ts';

/** Deletions of up to so many keys are stored in one command, so that no reader sees half of them. */
const togetherMax = 256;
/** The keys of a larger tree in one command. */
const partMax = 64;

/**
 * Stores Consul's records in one command. Returns the reason for a failure, or undefined once everything is durable.
 *
 * `asked`: the rules at the time of the request to Consul. If a cutover and a rollback have happened since, the response is
 * outdated, and would wrongly count as the newest under the later term. It is then not stored.
 */
export async function relay(
  gateway: GatewayPort,
  phases: Phases,
  records: readonly MirrorRecord[],
  asked: readonly PhaseRule[],
): Promise<string | undefined> {
  const { source } = phases;
  if (source === undefined) return 'Consul has not been identified yet';
  if (phases.rules !== asked && records.some(({ key }) => hasMoved(phases.ofKey(key), asked))) {
    return 'the migration made a step during the request to Consul';
  }
  if (records.length === 0) return undefined;
  try {
    const outcome = await gateway.propose({
      kind: 'mirror-apply',
      source: source.id,
      timeline: source.timeline,
      cursors: {},
      records,
    });
    if (outcome.kind === 'refused') return outcome.message;
    if (outcome.kind !== 'mirror') return `unexpected outcome ${outcome.kind}`;
    const [conflict] = outcome.conflicts;
    return conflict && `${conflict.key} was written at the gateways under a higher term`;
  } catch (error) {
    return errorText(error);
  }
}

function hasMoved(now: PhaseRule | undefined, asked: readonly PhaseRule[]): boolean {
  const then = asked.find(({ of, prefix }) => of === now?.of && prefix === now.prefix);
  return now !== undefined && then?.term !== now.term;
}

/** At `index` Consul had no keys below these prefixes but those to `keep`. */
export interface DeletedTrees {
  readonly prefixes: readonly string[];
  readonly index: number;
  readonly keep: (key: string) => boolean;
}

/**
 * Deletes this replica's keys of these trees through `store`, in parts, so that other writes wait for at most one part. Returns
 * the last part, which the caller stores, and the first problem that `store` returned.
 */
export async function deleteInParts(
  { gateway, phases }: Pick<PartContext, 'gateway' | 'phases'>,
  { prefixes, index, keep }: DeletedTrees,
  store: (part: readonly MirrorRecord[]) => Promise<string | undefined>,
): Promise<{ readonly last: readonly MirrorRecord[]; readonly problem: string | undefined }> {
  const timeline = phases.source?.timeline;
  const last: MirrorRecord[] = [];
  let problem: string | undefined;
  for (const prefix of prefixes) {
    for await (const page of scheduler.paced(scanKeys(gateway.view, keysBelow(prefix)))) {
      for (const row of page) if (row.live && !keep(row.key)) last.push(kvAbsence(row.key, index));
      while (last.length > togetherMax && phases.source?.timeline === timeline) {
        const found = await store(last.splice(0, partMax));
        problem ??= found;
      }
      // An index of one timeline has no meaning in another.
      if (phases.source?.timeline !== timeline)
        return { last: [], problem: 'Consul was restored or replaced' };
    }
  }
  return { last, problem };
}
