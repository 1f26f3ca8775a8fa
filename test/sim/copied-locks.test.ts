import { expect, test } from '@jest/globals';
import { Kind } from '../../src/state/kinds.ts';
import { getKv } from '../../src/state/kv/kv.ts';
import type { SessionValue } from '../../src/state/values.ts';
import { GroupFleet } from '../node/group-fleet.ts';
import { put } from '../node/machine.ts';

const [holder, rival] = ['11111111-1111-4111-8111-111111111111', '22222222-2222-4222-8222-222222222222'];

test.each([
  ['a short lock-delay', { lockDelayNs: 1e6 }, 0, true],
  ['a long lock-delay', { lockDelayNs: 60e9 }, 60_000, true],
  ['the behavior "delete"', { behavior: 'delete' }, 15_000, false],
] as const)(
  "a lock without terms, as Consul's copy is, keeps %s if its session ends while the group has no leader",
  async (_, terms, delayMs, stays) => {
    const fleet = await GroupFleet.start();
    const { quiet, leader, standbys } = fleet;
    const copier = quiet.at(3);
    const create = (id: string, own: Partial<SessionValue> = {}): Promise<unknown> => {
      const twin = {
        id,
        name: '',
        node: 'g3',
        ttl: '',
        nodeChecks: [],
        serviceChecks: [],
        paired: true,
      } as const;
      const session: SessionValue = { ...twin, lockDelayNs: 15e9, behavior: 'release', ...own };
      return quiet.do(copier, { kind: 'session-create', session });
    };
    for (const id of [holder, rival]) await create(id);
    await quiet.do(copier, put('lock', 'held', { kind: 'acquire', session: holder }));
    await create(holder, terms);
    await quiet.pass(1000);

    // As after a reboot, until the startup check is over.
    for (const { process } of standbys) process.machine.replica.followUpsPaused = true;
    quiet.cut(leader, copier, ...standbys);
    await quiet.do(copier, { kind: 'session-destroy', id: holder });
    await fleet.elected(leader);
    await quiet.until(() => standbys.every(({ store }) => (getKv(store, 'lock')?.ix ?? null) === null));
    expect(standbys.map(({ store }) => getKv(store, 'lock') !== undefined)).toEqual([stays, stays]);

    await quiet.pass(100);
    await quiet.do(copier, { kind: 'collect-tombstones', belowIndex: 0, limit: 10 });
    expect([...copier.store.range(Kind.lockTerms, '', undefined)]).toEqual([]);

    const acquire = (): Promise<unknown> =>
      quiet.do(copier, put('lock', '', { kind: 'acquire', session: rival }));
    if (delayMs > 0) {
      await quiet.pass(delayMs - 5000);
      expect(await acquire()).toMatchObject({ applied: false });
    }
    await quiet.pass(6000);
    expect(await acquire()).toMatchObject({ applied: true });
  },
);
