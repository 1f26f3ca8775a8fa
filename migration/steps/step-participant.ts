import { ruleText } from '../../src/state/migration/commands.ts';
import type { MigrationKind } from '../../src/state/migration/phases.ts';
import type { CatalogReverseReplication } from '../reverse/catalog/catalog-reverse-replication.ts';
import type { KeyReverseReplication } from '../reverse/keys/key-reverse-replication.ts';
import { groupHeads } from '../ports/leadership.ts';
import type { SessionPairs } from '../locks/session-pairs.ts';
import type { PartContext, ReplicationControl } from '../ports/parts.ts';
import { ruleAt } from '../fleet/replica-phases.ts';
import type { PhaseInterceptor } from '../routing/phase-interceptor.ts';
import type { WritePauses } from '../routing/write-pauses.ts';
import { learnMs } from './authority-move.ts';
import { serve } from '../calls/calls.ts';
import { calls } from '../calls/table.ts';
import { until } from '../../src/kernel/clock.ts';

/** The share of a write pause in which writes that are under way may finish. */
const drainShare = 0.6;

export interface ParticipantParts {
  readonly pauses: WritePauses;
  readonly interceptor: PhaseInterceptor;
  /** Copies from Consul; undefined: this gateway has none. */
  readonly replication: ReplicationControl | undefined;
  readonly reverse: KeyReverseReplication;
  /** Undefined: this gateway has no `migration.source`. */
  readonly sessions: Pick<SessionPairs, 'ending'> | undefined;
  /** Copies the catalog back; undefined: this gateway has no `migration.source`. */
  readonly exported: Pick<CatalogReverseReplication, 'drained'> | undefined;
}

/** Responds to the coordinator of a step for this gateway. Returns a function that stops it. */
export function serveStepCalls(context: PartContext, parts: ParticipantParts): () => void {
  const { gateway, phases } = context;
  const { pauses, interceptor, replication, reverse, exported, sessions } = parts;
  /** By id of a write pause: the rule, and its step when the pause began. */
  const pausedRules = new Map<
    string,
    { readonly of: MigrationKind; readonly prefix: string; readonly step: number }
  >();
  const stepOf = (of: MigrationKind, prefix: string): number => ruleAt(phases, of, prefix)?.step ?? 0;

  serve(gateway, calls.untilApplied, async ({ of, prefix, step, waitMs }) => {
    const acts = (): boolean => stepOf(of, prefix) >= step && interceptor.older(of, prefix, step) === 0;
    if (await until(gateway.clock, acts, waitMs)) return {};
    throw new Error(
      stepOf(of, prefix) < step
        ? `it has not received step ${step} yet`
        : `it still serves ${interceptor.older(of, prefix, step)} older requests`,
    );
  });

  serve(gateway, calls.pauseWrites, async ({ id, of, prefix, step, forMs }) => {
    const now = stepOf(of, prefix);
    if (now !== step)
      throw new Error(`${ruleText(of, prefix)} is at step ${now} at this gateway, not at ${step}`);
    pausedRules.set(id, { of, prefix, step });
    const isNew = pauses.begin(id, of, prefix, forMs, () => {
      pausedRules.delete(id);
      gateway.log.warn(
        { prefix, forMs },
        'writes were paused, and are resumed: the step was not made in time',
      );
    });
    // The end of a twin is a write, too: it frees locks.
    const open = (): number =>
      interceptor.openWrites(of, prefix) + (of === 'kv' ? (sessions?.ending ?? 0) : 0);
    await until(gateway.clock, () => open() === 0, forMs * drainShare);
    // Commands are applied in order. So after this empty command, all earlier ones are in the log.
    await gateway.propose({ kind: 'local', puts: [], deletes: [], catalog: [] });
    return {
      open: open(),
      groupHeads: await groupHeads(gateway),
      head: gateway.ownHead(),
      highestIndex: gateway.view.highestIndex(),
      isNew,
    };
  });

  serve(gateway, calls.resumeWrites, ({ id }) => {
    pausedRules.delete(id);
    pauses.release(id);
    return {};
  });

  serve(gateway, calls.untilSeen, async ({ heads, waitMs }) => {
    await Promise.all(heads.map(({ origin, seq }) => gateway.untilSeen(origin, seq, waitMs)));
    return {};
  });

  serve(gateway, calls.compare, async ({ of, prefix, waitMs, isHeld: isPaused, gateways }) => {
    if (replication === undefined) throw new Error('it has no migration.source');
    const found = await replication.compareNow(of, prefix, { waitMs, isPaused, gateways });
    return { ...found, head: gateway.ownHead() };
  });

  serve(gateway, calls.recordedWrites, ({ id, of, prefix, isFirst }) =>
    interceptor.takeRecord(id, of, prefix, isFirst),
  );

  serve(gateway, calls.closeCatalog, async () => {
    if (replication === undefined) throw new Error('it has no migration.source');
    return replication.closeCatalog();
  });

  serve(
    gateway,
    calls.drainReverse,
    async ({ of, prefix, waitMs, heads, isHeld: isPaused, mayLoseLocks }) => {
      const startMs = gateway.clock.monoMs();
      const leftMs = (): number => Math.max(0, waitMs - (gateway.clock.monoMs() - startMs));
      if (of === 'catalog') {
        if (exported === undefined) throw new Error('it has no migration.source');
        await Promise.all(heads.map(({ origin, seq }) => gateway.untilSeen(origin, seq, waitMs)));
        return { drained: await exported.drained(leftMs(), !isPaused), differing: 0, contested: 0 };
      }
      let drained = await (isPaused ? reverse.drained(prefix, waitMs) : reverse.caughtUp(prefix, waitMs));
      if (drained && isPaused) await reverse.handOver(prefix, mayLoseLocks, leftMs());
      else if (drained) {
        // Later changes are replicated by conditional writes, which fail if another client has written the key.
        await reverse.sweep(prefix);
        drained = await reverse.prepareLocks(prefix, leftMs());
      }
      return { drained, differing: 0, contested: reverse.state(prefix)?.quarantined ?? 0 };
    },
  );

  serve(gateway, calls.keepAuthority, ({ prefix }) => {
    reverse.keepAuthority(prefix);
    return {};
  });

  serve(gateway, calls.untilKept, ({ key, waitMs }) => reverse.untilKept({ key }, waitMs));

  return phases.onChange(() => {
    for (const [id, { of, prefix, step }] of pausedRules) {
      if (stepOf(of, prefix) <= step) continue;
      pausedRules.delete(id);
      // A gateway that has not received the step still reads from the previous owner. So writes stay paused until the coordinator
      // confirms that all gateways have the step. The pause has a time limit, since the coordinator may have failed (rule S1).
      pauses.begin(id, of, prefix, learnMs, () => {});
    }
  });
}
