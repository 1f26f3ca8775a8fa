import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from '@jest/globals';
import { execFileSync } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { GatewayClient } from '../../compat/host/gateway-client.ts';
import { projectRoot, type AgentProcess } from '../support/agent-process.ts';
import { FleetClient } from '../support/fleet-client.ts';
import { startGateway } from '../support/gateway-process.ts';
import { describeWithTool } from '../support/tools.ts';

describeWithTool(process.platform === 'linux' ? 'cc' : 'Linux', 'a gateway whose disk is slow', () => {
  let place: string;
  let disk: string;
  let gateway: AgentProcess;
  let client: FleetClient;

  const set = (state: 'slow' | 'stalled' | 'broken'): void => writeFileSync(join(disk, state), '');
  const goOn = (): void => rmSync(join(disk, 'stalled'), { force: true });
  const value = async (key: string, query = ''): Promise<string | undefined> =>
    (await client.key(key, query))?.value;

  async function untilWaiting(): Promise<void> {
    while (!existsSync(join(disk, 'waiting'))) await sleep(5);
  }

  beforeAll(() => {
    place = mkdtempSync(join(tmpdir(), 'grapevine-test-slow-disk-'));
    const source = join(projectRoot(), 'test/crash/slow-disk.c');
    execFileSync('cc', ['-shared', '-fPIC', '-o', join(place, 'slow-disk.so'), source]);
  });
  afterAll(() => rmSync(place, { recursive: true }));
  beforeEach(async () => {
    disk = mkdtempSync(join(place, 'disk-'));
    gateway = await startGateway({ env: { LD_PRELOAD: join(place, 'slow-disk.so'), SLOW_DISK: disk } });
    client = new FleetClient(gateway.url);
    set('slow');
    await client.putKey('app/key', 'old');
  });
  afterEach(async () => {
    goOn();
    client.close();
    await gateway.stop();
  });

  test('never waits for it on the event loop, through commits, checkpoints and a snapshot', async () => {
    rmSync(join(disk, 'held'));
    for (let nth = 0; nth < 40; nth++) await client.putKey(`large/${nth}`, 'x'.repeat(100_000));
    expect(statSync(join(gateway.dataDir, 'grapevine.db')).size).toBeGreaterThan(2_000_000);
    expect((await client.get('/v1/snapshot')).status).toBe(200);
    expect(existsSync(join(disk, 'held'))).toBe(false);
  });

  test('tells light agents for some seconds after a long flush', async () => {
    const agent = new GatewayClient(undefined);
    const isSlow = async (): Promise<unknown> => {
      const answer = await agent.readiness(gateway.url);
      return answer.kind === 'ready' ? answer.hasSlowDisk : answer.problem;
    };
    try {
      expect(await isSlow()).toBe(false);
      set('stalled');
      const written = client.putKey('app/key', 'new');
      while ((await isSlow()) === false) await sleep(50);
      goOn();
      await written;
      expect(await isSlow()).toBe(true);
      while ((await isSlow()) !== false) await sleep(100);
    } finally {
      agent.close();
    }
  });

  test('serves the old state while a write waits, and answers writer and watcher once it is on disk', async () => {
    const events: string[] = [];
    const index = (await client.get('/v1/kv/app/key')).index;
    const watched = value('app/key', `index=${index}`).finally(() => events.push('watcher'));
    set('stalled');
    const ops = ['app/key', 'app/other'].map((Key) => ({ KV: { Verb: 'set', Key, Value: btoa('new') } }));
    const written = client.put('/v1/txn', JSON.stringify(ops)).finally(() => events.push('writer'));
    await untilWaiting();
    expect([await value('app/key', 'stale'), await value('app/other')]).toEqual(['old', undefined]);
    const list = await client.get('/v1/kv/app/?keys');
    expect([list.text, list.index]).toEqual(['["app/key"]', index]);
    const consistent = value('app/key', 'consistent').finally(() => events.push('consistent reader'));
    await sleep(200);
    expect(events).toEqual([]);
    goOn();
    expect([(await written).status, await watched, await consistent]).toEqual([200, 'new', 'new']);
    while (!gateway.output().includes('the disk is slow: writes waited for it')) await sleep(5);
  });

  test('answers the probes of another gateway, which gets a write only once it is on disk', async () => {
    const other = await startGateway({
      args: ['-bootstrap=false', `-retry-join=127.0.0.1:${gateway.ports.serfLan}`],
    });
    const there = new FleetClient(other.url);
    await there.untilKey('app/key', 'old');
    set('stalled');
    const written = client.putKey('app/key', 'new');
    await untilWaiting();
    // A probe a second, and a member that misses one is suspected within the next.
    await sleep(4000);
    expect((await there.key('app/key', 'stale'))?.value).toBe('old');
    expect(other.output()).not.toContain('member suspect');
    goOn();
    await written;
    await there.untilKey('app/key', 'new');
    there.close();
    await other.stop();
  });

  test('stops when a flush fails, and does not acknowledge that write', async () => {
    set('broken');
    await expect(client.putKey('app/key', 'new')).rejects.toThrow(/socket hang up|ECONNRE/);
    expect(await gateway.exited()).toBe(1);
    expect(gateway.output()).toContain('the disk failed to read or write');
    rmSync(join(disk, 'broken'));
    await gateway.restart();
    expect(await value('app/key')).toMatch(/^(old|new)$/);
  });
});
