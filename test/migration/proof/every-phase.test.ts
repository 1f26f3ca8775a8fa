import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { copyingOf, type Phase } from '../../../src/state/migration/phases.ts';
import { describeRealConsul } from '../../support/real-consul.ts';
import { cutLinks, deleteMuch, killCoordinator, killLeader, killCopier, restoreSnapshot } from './faults.ts';
import { loseRights } from './lost-rights.ts';
import { walk } from './chaos.ts';
import { Testbed } from './testbed.ts';

const testMsMax = 180_000;

// `npm run chaos -- migration` does the same for longer, and in random order.
describeRealConsul('a Consul of three servers that is moved while clients work', () => {
  let testbed: Testbed;
  const said: string[] = [];

  /** Problems with the log of the testbed; empty: there are none. */
  const found = (): string =>
    testbed.problems.length === 0 ? '' : [...testbed.problems.splice(0), ...said].join('\n');

  beforeAll(async () => {
    testbed = await Testbed.start({
      seed: 'whole',
      log: (text) => said.push(text),
      clients: 6,
      thinkMs: 40,
      patienceMs: 2500,
    });
    testbed.clients.start();
  }, testMsMax);
  afterAll(async () => {
    await testbed?.close();
  }, testMsMax);

  /** Makes one step, lets clients work in the new phase, and checks both sides. */
  const stepped = async (prefix: '' | 'app/', phase: Phase): Promise<void> => {
    const before = testbed.phaseOf(prefix);
    await testbed.step(prefix, phase);
    await testbed.work(30);
    await testbed.checkpoint(`${prefix}: ${before} -> ${phase}`);
    // Up to shadow no read shows the copy. Keys below app/ have a rule of their own.
    if (copyingOf(phase) === 'from-source') await testbed.verify(prefix === '' ? 'rest/' : prefix);
  };

  const ways: readonly { readonly prefix: '' | 'app/'; readonly way: readonly Phase[] }[] = [
    {
      prefix: 'app/',
      way: ['mirror', 'passthrough', 'mirror', 'dual', 'mirror', 'dual', 'passthrough'],
    },
    { prefix: '', way: ['mirror', 'dual', 'mirror', 'passthrough'] },
    {
      prefix: 'app/',
      way: ['mirror', 'dual', 'shadow', 'dual', 'shadow', 'local-reads', 'shadow', 'local-reads'],
    },
    { prefix: 'app/', way: ['cutover', 'local-reads', 'cutover'] },
  ];
  test.each(ways)(
    'loses no acknowledged write below "$prefix" on the way $way',
    async ({ prefix, way }) => {
      for (const phase of way) await stepped(prefix, phase);
      expect(found()).toBe('');
    },
    testMsMax,
  );

  test(
    'gets back every write since the cutover after it was restored from an older snapshot',
    async () => {
      await walk(testbed, 'app/', 'cutover');
      await testbed.work(30);
      await restoreSnapshot(testbed);
      await testbed.checkpoint('restored after the cutover');
      await walk(testbed, 'app/', 'passthrough');
      await testbed.work(30);
      await testbed.checkpoint('restored, and back');
      expect(found()).toBe('');
    },
    testMsMax,
  );

  test(
    'loses no acknowledged write by kills, cut links, a restored snapshot or a mass delete',
    async () => {
      await walk(testbed, 'app/', 'mirror');
      await killCopier(testbed);
      await restoreSnapshot(testbed);
      await testbed.checkpoint('killed and restored in mirror');
      await walk(testbed, 'app/', 'dual');
      await Promise.all([killCopier(testbed), killLeader(testbed)]);
      await cutLinks(testbed, true);
      await testbed.checkpoint('killed and cut in dual');
      await restoreSnapshot(testbed);
      await testbed.checkpoint('restored in dual');
      await walk(testbed, 'app/', 'local-reads');
      await deleteMuch(testbed, 'app/');
      await testbed.checkpoint('a directory was deleted');
      expect(found()).toBe('');
    },
    testMsMax,
  );

  test(
    'loses no acknowledged write when the coordinator of its cutover is killed, or its leader',
    async () => {
      await killCoordinator(testbed, 'app/', () => testbed.step('app/', 'cutover'));
      await testbed.work(30);
      await testbed.checkpoint('killed in the cutover');
      await Promise.all([testbed.step('app/', 'local-reads'), killLeader(testbed)]);
      await testbed.checkpoint('back, without a leader for a while');
      expect(found()).toBe('');
    },
    testMsMax,
  );
});

describeRealConsul('a gateway whose token loses the right to read some keys', () => {
  test(
    'does not delete them',
    async () => {
      expect(await loseRights(() => {})).toEqual([]);
    },
    testMsMax,
  );
});
