import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { eventually } from '../../test/support/reference/fleet.ts';
import { followManual, rebuild } from '../../test/support/reference/recovery.ts';
import type { Drill } from './drill.ts';

// Human mistakes, and the recipes of docs/backup-and-restore.md.

const value = 'x'.repeat(200_000);

/** The job first meets a quota. Then it writes below a prefix without one, until the disks are down to their reserve. */
const runawayWriter: Drill = {
  name: 'mistake-runaway-writer',
  isOfOneMachine: false,
  hasNoConsulRow: true,
  fleet: {
    serverConfig: { grapevine: { quotas: [{ prefix: 'us/job/', max_bytes: '5MiB' }] } },
    prepare({ isServer, dataDir }) {
      if (!isServer) return;
      // The reserve is 40 MiB, and the filler stands for most of what the job has written.
      execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=400m', 'disk', dataDir]);
      writeFileSync(`${dataDir}/filler`, Buffer.alloc(330 * 2 ** 20));
    },
  },
  async run({ fleet, clients }) {
    const job = fleet.machine('web-4').client(fleet.tokens.app);
    for (const [prefix, limit] of [
      ['us/job/', 'quota'],
      ['us/other-job/', 'reserve'],
    ] as const) {
      for (let n = 0, refused = 0; refused < 20; n++) {
        const { status, text } = await job.put(`/v1/kv/${prefix}${n}`, value);
        if (status === 200) continue;
        assert.match(`${status} ${text}`, new RegExp(`^507 .*${limit}`));
        refused += 1;
        await sleep(200);
      }
      await eventually(async () => (await fleet.command(['status'])).stdout.includes(limit), 20_000);
      await fleet.run(['kv', 'delete', '-recurse', prefix]);
    }
    await clients.untilServed(60_000);
    assert.deepEqual(clients.seen.lostLocks, []);
  },
};

const deletedTree: Drill = {
  name: 'mistake-deleted-tree',
  isOfOneMachine: false,
  hasNoConsulRow: true,
  async setUp({ fleet, leader }) {
    for (let n = 0; n < 20; n++) {
      const ops = Array.from({ length: 50 }, (_, i) => ({
        KV: { Verb: 'set', Key: `app/${n}/${i}`, Value: btoa(`${n} ${i}`) },
      }));
      await leader.api.json('/v1/txn', ops);
    }
    await followManual(fleet, 'snapshot save', 'us-1');
  },
  async run({ fleet, clients, leader }) {
    const tree = async (): Promise<readonly string[]> =>
      [...(await leader.api.keys('app/', 'recurse&consistent'))].map(
        ([key, entry]) => `${key} ${entry.value}`,
      );
    const before = await tree();
    await fleet.run(['kv', 'delete', '-recurse', 'app/'], fleet.machine('web-1'));
    assert.match(await followManual(fleet, 'kv undo', 'web-4'), /recreate 1000,/);
    assert.deepEqual(await tree(), before);
    await clients.untilServed(60_000);
    assert.deepEqual(clients.seen.lostLocks, []);
  },
};

const allServersLost: Drill = {
  name: 'mistake-all-servers-lost',
  mayLoseLocks: { keys: /./, because: 'no server renews a session until the backup is restored' },
  isOfOneMachine: false,
  hasNoConsulRow: true,
  async run({ fleet, clients, harm }) {
    const forgetLaterWrites = clients.beforeBackup();
    await followManual(fleet, 'snapshot save');
    harm(...fleet.servers);
    await Promise.all(fleet.servers.map((server) => server.wipe()));
    // The TTL of the clients' sessions.
    await sleep(15_000);
    forgetLaterWrites();
    console.log(await rebuild(fleet));
  },
};

export const recoveryDrills: readonly Drill[] = [runawayWriter, deletedTree, allServersLost];
