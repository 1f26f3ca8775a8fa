import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { FleetProcess } from '../../support/fleet-process.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../support/real-consul.ts';
import { skipMostGates } from '../../support/skips.ts';

describeRealConsul('at a gateway in front of a Consul', () => {
  let consul: RealConsul;
  let fleet: FleetProcess;

  beforeAll(async () => {
    consul = await startRealConsul();
    fleet = await FleetProcess.start({ regions: ['eu'], config: { migration: { source: consul.url } } });
  });
  afterAll(async () => {
    await fleet?.close();
    await consul?.stop();
  });

  test('grapevine snapshot leaves Consul alone', async () => {
    const gateway = fleet.gateway('g1');
    const file = join(fleet.place, 'archive');
    expect(await gateway.cli('snapshot', 'save', file)).toMatchObject({ code: 0 });
    await gateway.putKey('since', 'the archive');
    await gateway.cli('snapshot', 'restore', file);
    expect(await (await fetch(`${consul.url}/v1/kv/since?raw`)).text()).toBe('the archive');
  });

  test('Consul’s own request gets an archive that Consul restores', async () => {
    const body = await (await fetch(`${fleet.gateway('g1').agent.url}/v1/snapshot`)).arrayBuffer();
    expect((await fetch(`${consul.url}/v1/snapshot`, { method: 'PUT', body })).status).toBe(200);
  });

  test('kv undo refuses an archive from passthrough, and takes one from mirror, and a snapshot of Consul', async () => {
    const gateway = fleet.gateway('g1');
    const [ours, consuls] = [join(fleet.place, 'ours'), join(fleet.place, 'consuls')];
    await gateway.ask('PUT', '/v1/kv/app/%C3%A9?flags=18446744073709551615', Buffer.of(0xff, 0, 0xc3));
    await gateway.putKey('app/empty', '');
    await gateway.putKey('app/large', 'x'.repeat(500_000));
    const tree = async (): Promise<string> =>
      (await (await fetch(`${consul.url}/v1/kv/app/?recurse`)).text()).replaceAll(/Index": ?\d+/g, '');
    const before = await tree();
    const undoes = async (file: string): Promise<void> => {
      await gateway.ask('DELETE', '/v1/kv/app/?recurse');
      await gateway.putKey('app/newer', '');
      expect(await gateway.cli('kv', 'undo', 'app/', '-from', file, '-delete', '-yes')).toMatchObject({
        code: 0,
      });
      expect(await tree()).toBe(before);
    };
    writeFileSync(consuls, Buffer.from(await (await fetch(`${consul.url}/v1/snapshot`)).arrayBuffer()));
    const lacksKeys = async (): Promise<boolean> =>
      (await gateway.cli('snapshot', 'save', ours)).stdout.includes('lacks a complete copy of the keys');
    expect(await lacksKeys()).toBe(true);
    expect(await gateway.cli('kv', 'undo', 'app/', '-from', ours, '-delete', '-yes')).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('passthrough'),
    });
    await undoes(consuls);
    expect(await gateway.cli('migrate', 'phase', '', 'mirror')).toMatchObject({ code: 0 });
    await fleet.until('the initial copy is complete', async () => !(await lacksKeys()));
    await undoes(ours);
  });

  test('kv undo changes, recreates and deletes keys on both sides, in each phase from dual to cutover', async () => {
    const gateway = fleet.gateway('g1');
    const file = join(fleet.place, 'phases');
    const tree = async (url: string): Promise<string> =>
      (await (await fetch(`${url}/v1/kv/walk/?recurse&consistent`)).text()).replaceAll(
        /Index": ?\d+|\s/g,
        '',
      );
    for (const phase of ['dual', 'shadow', 'local-reads', 'cutover']) {
      await fleet.until(`the step to ${phase}`, async () => {
        const order = ['phase', '', phase, ...skipMostGates, '-reason', 'a test is short'];
        const { code, stdout, stderr } = await gateway.cli('migrate', ...order);
        if (code !== 0 && !(stdout + stderr).includes(`is in phase ${phase}`))
          throw new Error(stdout + stderr);
        return true;
      });
      for (const key of ['changed', 'deleted']) await gateway.putKey(`walk/${key}`, phase);
      const before = await tree(gateway.agent.url);
      expect(await gateway.cli('snapshot', 'save', file)).toMatchObject({ code: 0 });
      for (const key of ['changed', 'newer']) await gateway.putKey(`walk/${key}`, 'a mistake');
      await gateway.ask('DELETE', '/v1/kv/walk/deleted');
      expect(await gateway.cli('kv', 'undo', 'walk/', '-from', file, '-delete', '-yes')).toMatchObject({
        code: 0,
        stdout: expect.stringContaining('recreate 1, change 1, delete 1'),
      });
      expect(await tree(gateway.agent.url)).toBe(before);
      await fleet.until(`Consul has the undo of ${phase}`, async () => (await tree(consul.url)) === before);
    }
  });
});
