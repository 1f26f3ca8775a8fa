import { ask } from '../../calls/calls.ts';
import { calls } from '../../calls/table.ts';
import type { OwnGateFacts } from '../../calls/schemas.ts';
import type { PartContext } from '../../ports/parts.ts';
import type { MigrationKind } from '../../../src/state/migration/phases.ts';

/** Resolves when replication has had its chance to find a change of this key or kind that Consul had at `sinceMs` (monotonic). */
export type UntilScanned = (of: MigrationKind, key: string, sinceMs: number) => Promise<void>;

const pollMs = 1000;
/** A scan of the longest list that replication reads takes about this long. */
const scanMsMax = 900_000;
/** How long the parts that a scan has found may take to be read. */
const readMsMax = 10_000;

/**
 * Some changes are found only by a scan, which in a large store comes more rarely than a difference is looked at again. The
 * wait ends early if replication has a problem, or if the copier does not tell the age of its scan.
 */
export function openScanWait({ gateway, phases, copier }: PartContext, signal: AbortSignal): UntilScanned {
  const { clock } = gateway;
  /** By rule. Many differences wait at once, and share one call. */
  const told = new Map<
    string,
    { readonly atMs: number; readonly replication: Promise<OwnGateFacts['tail']> }
  >();
  const progress = (of: MigrationKind, prefix: string): NonNullable<ReturnType<typeof told.get>> => {
    const [id, atMs, name] = [`${of} ${prefix}`, clock.monoMs(), copier.nodeName];
    const last = told.get(id);
    if (last !== undefined && atMs - last.atMs < pollMs) return last;
    const facts = name === undefined ? undefined : ask(gateway, name, calls.gateFacts, { of, prefix });
    const replication = Promise.resolve(facts).then(
      (all) => all?.tail,
      () => undefined,
    );
    told.set(id, { atMs, replication });
    return { atMs, replication };
  };
  return async (of, key, sinceMs) => {
    const prefix = of === 'kv' ? (phases.ofKey(key)?.prefix ?? '') : '';
    const until = async (age: 'auditAgeMs' | 'lagMs', afterMs: number, msMax: number): Promise<void> => {
      for (const endMs = clock.monoMs() + msMax; clock.monoMs() < endMs && !signal.aborted;) {
        const { atMs, replication } = progress(of, prefix);
        const found = await replication;
        if (found?.auditAgeMs === undefined || (found.problem ?? found.breaker) !== undefined) return;
        if (!Number.isFinite(found.lagMs) || atMs - (found[age] ?? 0) >= afterMs) return;
        await clock.sleep(pollMs, signal);
      }
    };
    await until('auditAgeMs', sinceMs, scanMsMax);
    await until('lagMs', clock.monoMs(), readMsMax);
  };
}
