import { keeperName } from '../../../../migration/consul/rules/keeper.ts';
import { must } from '../../../../src/kernel/assert.ts';
import { authorityOf } from '../../../../src/state/migration/phases.ts';
import { entryAt } from '../leaders.ts';
import type { Stage } from './stage.ts';

/** As docs/development/migration-internals.md promises. */
const pausedLocksMax = 100;
const keysPerTransaction = 60;

/** A session holds more keys than a write pause has time for. A rollback must restore most before its pause, and lose none. */
export async function manyLocks(stage: Stage): Promise<void> {
  const { fleet, rng } = stage;
  const { migration, observer, excuses } = fleet;
  const { source } = migration;
  const prefix = rng.pick(migration.prefixes);
  const held: string[] = [];
  /** The locks from before the present rollback, and those of them that were written at Consul in its pause. */
  let rollback: { readonly before: readonly string[]; indexes?: readonly unknown[] } | undefined;
  migration.watchStages((_, begun) => {
    if (begun.prefix !== prefix || begun.to !== 'local-reads') return;
    if (begun.stage === 'prepare') rollback = { before: [...held] };
    if (rollback === undefined) return;
    const indexes = rollback.before.map((key) => source.entry(key)?.modifyIndex);
    if (begun.stage === 'hold') rollback.indexes = indexes;
    if (begun.stage !== 'step' || indexes.length <= pausedLocksMax || excuses.covers(prefix)) return;
    stage.count('rollback of many locks');
    const { length } = indexes.filter((index, at) => index !== rollback?.indexes?.[at]);
    if (length > pausedLocksMax) stage.problem(`a rollback restored ${length} locks in its write pause`);
  });
  const terms = { Node: 'gateway', LockDelay: '0s', Checks: [], NodeChecks: [] };
  const created = await stage.put('/v1/session/create', {
    ...terms,
    Behavior: rng.pick(['release', 'delete']),
  });
  if (created?.status !== 200) return;
  const { ID } = JSON.parse(created.text) as { ID: string };
  for (let n = rng.between(2, 3); n > 0; n--) {
    const keys = Array.from({ length: keysPerTransaction }, (_, i) => `${prefix}many/${n}/${i}`);
    const ops = keys.map((Key) => ({ KV: { Verb: 'lock', Key, Session: ID } }));
    if ((await stage.put('/v1/txn', ops))?.status === 200) held.push(...keys);
  }
  observer.atEnd(() => {
    const gateway = must(fleet.up[0]);
    const isHere = authorityOf(migration.phaseOf(gateway, prefix)) === 'here';
    const isKept = (key: string): boolean =>
      source.ask('GET', `/v1/session/info/${source.holder(key) ?? ''}`).includes(keeperName);
    const lost = held.find((key) =>
      isHere ? entryAt(gateway, key)?.session !== ID || !isKept(key) : source.holder(key) !== ID,
    );
    return lost !== undefined && !excuses.covers(prefix) && `${lost} has lost its holder or its keeper`;
  });
}
