import { spawn, type ChildProcess } from 'node:child_process';
import { Resolver } from 'node:dns/promises';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import { Rng } from '../../sim/lib/rng.ts';
import { projectRoot } from '../../support/agent-process.ts';
import type { FleetClient } from '../../support/fleet-client.ts';
import { consulBinary, describeRealConsul } from '../../support/real-consul.ts';
import { until } from '../../support/until.ts';
import { MigrationDay, TokenClient } from './day.ts';
import { KeyClients } from './key-clients.ts';
import { WriteRecord } from './write-record.ts';

const lockKey = 'app/leader/.lock';

/** A real `consul lock`. Its program says when it runs, and runs until the lock is lost or its input ends. */
class ConsulLock {
  output = '';
  readonly child: ChildProcess;

  constructor(url: string, token: string) {
    const args = [
      'lock',
      '-pass-stdin',
      `-http-addr=${url}`,
      `-token=${token}`,
      'app/leader',
      'echo leading; exec cat',
    ];
    this.child = spawn(consulBinary(), args);
    for (const stream of [this.child.stdout, this.child.stderr])
      stream?.on('data', (data: Buffer) => (this.output += String(data)));
  }
}

describeRealConsul('the day of the runbook', () => {
  const day = new MigrationDay();
  const record = new WriteRecord();
  const locks: ConsulLock[] = [];
  let gateways: readonly { readonly name: string; readonly client: FleetClient }[] = [];
  let load: KeyClients | undefined;

  const lock = (url: string): ConsulLock => must(locks[locks.push(new ConsulLock(url, day.tokens.app)) - 1]);
  const resolve = (name: string): Promise<readonly string[]> => {
    const resolver = new Resolver({ timeout: 10_000 });
    resolver.setServers([`127.0.0.1:${day.fleet.gateway('g2').agent.ports.dns}`]);
    return resolver.resolve4(name);
  };

  /** A `migrate finish` that comes too early, or lacks something. The day goes on as if it had not been tried. */
  const refusedFinish = async (why: string, ...args: readonly string[]): Promise<void> => {
    expect(await day.cli('g1', 'migrate', 'finish', ...args)).toMatchObject({
      code: 1,
      stderr: expect.stringContaining(why),
    });
  };

  beforeAll(() => day.start(), 300_000);
  afterAll(async () => {
    await load?.stop();
    for (const { child } of locks) child.kill('SIGKILL');
    for (const { client } of gateways) client.close();
    await day.close();
  }, 120_000);

  test('ends with Consul off after a few commands, and no client loses a request, a write or its lock', async () => {
    gateways = day.fleet.gateways.map(({ name, agent }) => ({
      name,
      client: new TokenClient(agent.url, day.tokens.app),
    }));
    const { client } = must(gateways[0]);
    const leader = lock(day.balancer.url);
    await until(() => leader.output !== '');
    const contender = lock(day.consul.first.agent.url);
    const held = must(await client.key(lockKey, 'consistent'));
    const pids = day.fleet.gateways.map(({ agent }) => agent.pid);
    load = new KeyClients({
      endpoints: () => gateways,
      record,
      rng: new Rng('day'),
      prefixes: ['app/data/'],
      count: 2,
      thinkMs: 100,
      patienceMs: 60_000,
    });
    load.start();

    await day.play(async (part) => {
      if (part === 'passthrough') await refusedFinish('Not cut over yet', '-yes');
      if (part === 'cutover') {
        await refusedFinish('-from', '-yes');
        await refusedFinish('Stopped before final', `-from=${day.consul.first.agent.url}`);
      }
      const before = load?.counts.get('put') ?? 0;
      await until(() => (load?.counts.get('put') ?? 0) > before);
      const { session, lockIndex } = must(await client.key(lockKey, 'consistent'));
      expect([part, session, lockIndex, leader.output]).toEqual([part, held.session, 1, 'leading\n']);
      expect([part, contender.output]).toEqual([part, expect.not.stringContaining('leading')]);
      await until(async () => (await client.json<unknown[]>('/v1/health/service/web?passing')).length === 2);
      for (const name of ['web.service.consul', 'g2.node.consul'])
        expect([part, name, await resolve(name)]).toEqual([part, name, ['127.0.0.1']]);
    });
    await load.stop();

    expect(day.commands.length).toBeLessThanOrEqual(12);
    expect(day.commands.join(' ')).not.toMatch(/-override|-skip/);
    expect(day.fleet.gateways.map(({ agent }) => agent.pid)).toEqual(pids);
    // A question mark stands for a request that failed.
    expect(load.summary).not.toContain('?');
    for (const { name, client: each } of gateways) {
      const found = await each.keys('app/data/', 'recurse&consistent');
      expect(record.judge(name, new Map([...found].map(([key, { value }]) => [key, value])))).toEqual([]);
    }
    expect(record.problems).toEqual([]);

    // The ACLs still deny, nothing asks for Consul, and the lock passes on.
    const g1 = day.fleet.gateway('g1');
    expect((await g1.get(`/v1/kv/${lockKey}`)).status).toBe(403);
    const status = await g1.json<object>(`/v1/grapevine/migration/status?token=${day.tokens.root}`);
    expect(JSON.stringify(status)).not.toMatch(/"problem":"|"running":true/);
    const next = lock(g1.agent.url);
    leader.child.stdin?.end();
    await until(() => next.output === 'leading\n');
  }, 900_000);

  test('has run every command in the shell blocks of the runbook', () => {
    const runbook = readFileSync(join(projectRoot(), 'docs/runbook.md'), 'utf8');
    const lines = [...runbook.matchAll(/^```sh\n(.*?)\n```/gms)].flatMap(([, block = '']) =>
      block.split('\n'),
    );
    const printed = lines.map(
      (line) => /^(?:grapevine|consul) ([a-z]+(?: [a-z][a-z-]+)?)/.exec(line)?.[1] ?? line,
    );
    // The swaps are run on the hosts, and are not among the operator's commands.
    const run = ['swap', ...day.commands];
    expect(printed.length).toBeGreaterThan(6);
    expect(printed.filter((command) => !run.some((each) => each.startsWith(command)))).toEqual([]);
  });

  test("can be finished again without Consul, and a restarted gateway keeps Consul's default policy", async () => {
    expect(await day.cli('g1', 'migrate', 'finish')).toMatchObject({ code: 0 });
    const g2 = day.fleet.gateway('g2');
    expect((await g2.get(`/v1/catalog/nodes?token=${day.tokens.root}`)).text).not.toContain('source-');
    await g2.restart();
    expect((await g2.get(`/v1/kv/${lockKey}`)).status).toBe(403);
    expect((await g2.put(`/v1/acl/token?token=${day.tokens.root}`, '{}')).text).toContain('SecretID');
  }, 120_000);
});
