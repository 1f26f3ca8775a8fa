import { chownSync, existsSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import { type CommandResult, projectRoot, runCommand } from '../../support/agent-process.ts';
import type { FleetClient } from '../../support/fleet-client.ts';
import { killPlaceholders, placeholdersIn } from '../../support/placeholder.ts';
import { patientConsulConfig } from '../../support/patience.ts';
import { describeRealConsul } from '../../support/real-consul.ts';
import { eventually, ReferenceFleet } from '../../support/reference/fleet.ts';
import type { Machine } from '../../support/reference/machine.ts';
import { describeAsRoot } from '../../support/tools.ts';
import { mostGates } from '../../support/skips.ts';

describeRealConsul('swap -keep-node beside three servers of Consul with TLS, ACLs and a gossip key', () => {
  let consul: ReferenceFleet;
  let fleet: ReferenceFleet;
  let web: Machine;
  let atConsul: FleetClient;
  let agentCommand: readonly string[];
  /** By key. */
  const sessions = new Map<string, string>();

  beforeAll(async () => {
    consul = await ReferenceFleet.start({
      system: 'consul',
      layout: 'one region',
      hosts: ['eu'],
      serverConfig: patientConsulConfig,
      hostConfig: patientConsulConfig,
    });
    fleet = await ReferenceFleet.start({ source: consul, layout: 'one region', serversMax: 1 });
    web = consul.machine('web-1');
    agentCommand = web.command;
    atConsul = must(consul.servers[0]).api;
    for (const phase of ['mirror', 'dual']) await migrateTo(phase);
  }, 400_000);
  afterAll(async () => {
    await fleet?.close();
    await consul?.close();
  });

  async function migrateTo(phase: string, kinds = ['kv', 'catalog']): Promise<void> {
    for (const kind of kinds)
      await eventually(async () => {
        const step = {
          kind,
          prefix: '',
          phase,
          skip: [...mostGates, 'acl-verdicts'],
          reason: 'a test has no evidence',
        };
        const { result, message } = await fleet
          .machine('eu-1')
          .api.json<{ result: string; message: string }>('/v1/grapevine/migration/step', step);
        if (result !== 'done' && result !== 'waiting') throw new Error(message);
        return true;
      });
  }

  function swap(flags: readonly string[], env = {}): Promise<CommandResult> {
    const [program, ...args] = fleet.swapCommand(web);
    return runCommand(must(program), [...args, ...flags], { cwd: web.directory, env });
  }

  /** Asks on a new connection, since the host's agent may be a new one. */
  const onHost = (): FleetClient => web.client(consul.tokens.app);

  async function lock(key: string, session: object): Promise<void> {
    const { ID } = await onHost().json<{ ID: string }>('/v1/session/create', {
      Name: key,
      LockDelay: '1ms',
      ...session,
    });
    expect((await onHost().put(`/v1/kv/${key}?acquire=${ID}`)).text.trim()).toBe('true');
    sessions.set(key, ID);
  }

  async function held(client: FleetClient): Promise<readonly string[]> {
    const keys = await client.keys('', 'recurse&consistent');
    return [...sessions].filter(([key, id]) => keys.get(key)?.session === id).map(([key]) => key);
  }

  async function passing(): Promise<string> {
    const all = await atConsul.json<{ Node: { Node: string } }[]>('/v1/health/service/web?passing');
    return all.map(({ Node }) => Node.Node).join();
  }

  async function checks(): Promise<Record<string, string>> {
    const all = await atConsul.json<{ CheckID: string; Status: string }[]>('/v1/health/node/web-1');
    return Object.fromEntries(all.map(({ CheckID, Status }) => [CheckID, Status]));
  }

  const untilPublished = (): Promise<void> =>
    eventually(
      async () => (await checks())['grapevine-health'] === 'passing' && (await passing()) === 'web-1',
    );

  /** Consul shows the one instance throughout, and afterwards all locks are held. */
  async function unnoticed(work: () => Promise<unknown>): Promise<void> {
    const seen = new Set<string>();
    const over = new AbortController();
    const watch = async (): Promise<void> => {
      for (; !over.signal.aborted; await delay(50)) seen.add(await passing());
    };
    await Promise.all([watch(), work().finally(() => over.abort())]);
    expect([[...seen], await held(onHost())]).toEqual([['web-1'], [...sessions.keys()]]);
  }

  test('a dry run accepts a host with locks, which a plain swap refuses, and changes nothing', async () => {
    await lock('of-node', {});
    await lock('of-ttl', { TTL: '1h', Checks: [] });
    await lock('of-service', { Checks: ['serfHealth', 'service:web'] });
    const files = readdirSync(web.dataDir);
    expect(await swap([])).toMatchObject({ code: 3, stderr: expect.stringContaining('add -keep-node') });
    expect(await swap(['-keep-node', '-dry-run'])).toMatchObject({ code: 0 });
    expect(readdirSync(web.dataDir)).toEqual(files);
  });

  test('an agent whose process is not found is refused even with -force, and the message names the plain swap', async () => {
    const files = readdirSync(web.dataDir);
    expect(await swap(['-keep-node', '-force', '-hcl=ports { serf_lan = 1 }'])).toMatchObject({
      code: 3,
      stderr: expect.stringMatching(/the node cannot be kept: cannot tell which process.*SWAP_FLAGS=/s),
    });
    expect(readdirSync(web.dataDir)).toEqual(files);
  });

  test('the name, the node and the locks stay, although the swap crashes after each of its steps', async () => {
    const node = async (): Promise<unknown> =>
      (await atConsul.json<{ Node: object }>('/v1/catalog/node/web-1')).Node;
    const before = await node();
    const NODE_OPTIONS = `--require=${join(projectRoot(), 'test/migration/proof/crash-after.cjs')}`;
    await unnoticed(async () => {
      for (const step of ['copy', 'progress', 'record', 'kill', 'placeholder', 'last reading']) {
        expect([step, await swap(['-keep-node'], { NODE_OPTIONS, CRASH_AFTER: step })]).toMatchObject([
          step,
          { code: -1 },
        ]);
        // The swap crashed before it could wait for the killed agent's end.
        if (step === 'kill') await eventually(async () => !(await web.isListening()));
        expect([step, await web.isListening()]).toEqual([
          step,
          ['copy', 'progress', 'record'].includes(step),
        ]);
      }
      // The host stays kept without the flag.
      await fleet.swap(web);
      await untilPublished();
    });
    expect([await node(), placeholdersIn(web.dataDir).length]).toEqual([before, 1]);
    expect((await atConsul.get('/v1/catalog/nodes')).text).not.toContain('grapevine-web-1');
  }, 300_000);

  test("a new session is on the host's own node, and the status and the plan count the host as swapped", async () => {
    await lock('later', {});
    expect(await atConsul.json(`/v1/session/info/${sessions.get('later')}`)).toMatchObject([
      { Node: 'web-1', NodeChecks: ['serfHealth'] },
    ]);
    // After an undo, Consul's agent would restore the result of the service's check, which has a TTL.
    expect(
      await fleet.machine('eu-1').api.json('/v1/grapevine/migration/host', { node: 'web-1' }),
    ).toMatchObject({
      consul: { keeping: { probedSessions: [] } },
    });
    expect(await web.client(consul.hostTokens.get('web-1')).json('/v1/session/node/web-1')).toHaveLength(4);
    await eventually(async () =>
      (await fleet.run(['migrate', 'status'])).includes('Hosts: 1 swapped, 0 left'),
    );
    expect(await fleet.run(['migrate', 'plan'])).not.toContain('web-1');
  });

  test('a restart adopts the placeholder, and a placeholder that dies is started again', async () => {
    const before = placeholdersIn(web.dataDir);
    await unnoticed(async () => {
      web.signal('SIGALRM');
      await web.process.exited();
      await web.restart();
      expect(placeholdersIn(web.dataDir)).toEqual(before);
      killPlaceholders(web.dataDir);
      await eventually(async () => placeholdersIn(web.dataDir).some((pid) => !before.includes(pid)));
    });
  });

  test('the locks stay through a cutover and a rollback, and both catalogs are equal', async () => {
    await unnoticed(async () => {
      for (const phase of ['shadow', 'local-reads', 'cutover']) await migrateTo(phase);
      expect(await held(onHost())).toHaveLength(4);
      await migrateTo('local-reads', ['catalog', 'kv']);
    });
    expect(await held(atConsul)).toHaveLength(4);
    await fleet.run(['migrate', 'verify', '-kind=catalog']);
  }, 300_000);

  test('the host of a light agent that hangs is critical and loses the locks that depend on it, and passes again on its return', async () => {
    web.signal('SIGSTOP');
    try {
      await eventually(async () => Object.values(await checks()).join() === 'critical,critical,critical');
      expect(await held(atConsul)).toEqual(['of-ttl']);
    } finally {
      web.signal('SIGCONT');
    }
    await untilPublished();
  });

  test('without any gateway the placeholder of a dead light agent ends, and after a reboot the host has its name', async () => {
    await lock('last', {});
    const gateway = fleet.machine('eu-1');
    await Promise.all([gateway.kill(), web.kill()]);
    await eventually(async () => (await passing()) === '');
    expect([placeholdersIn(web.dataDir), await held(atConsul)]).toEqual([[], ['of-ttl']]);
    await Promise.all([gateway.restart(), web.restart()]);
    await untilPublished();
  }, 300_000);

  test('a stop removes the node from Consul, and the next start brings it back', async () => {
    await web.terminate();
    expect(placeholdersIn(web.dataDir)).toEqual([]);
    await eventually(async () => (await atConsul.json('/v1/catalog/node/web-1')) === null);
    await web.restart();
    await untilPublished();
  });

  describeAsRoot('with files of another user', () => {
    test("not even -force runs that user's copy of Consul", async () => {
      web.signal('SIGALRM');
      await web.process.exited();
      const copy = join(web.dataDir, 'placeholder/consul-placeholder');
      const { uid, gid } = statSync(copy);
      chownSync(copy, 12_345, gid);
      expect(await swap(['-force'])).toMatchObject({
        code: 1,
        stderr: expect.stringContaining('runs only as that user'),
      });
      chownSync(copy, uid, gid);
      await web.restart();
      await untilPublished();
    });
  });

  test("an undo needs -force for a lock, ends the placeholder, and gives the node back to Consul's agent", async () => {
    await eventually(() => lock('undone', {}).then(() => true));
    expect(await swap(['-undo'])).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('Loss: session "undone"'),
    });
    expect(await swap(['-undo', '-force'])).toMatchObject({ code: 0 });
    expect([placeholdersIn(web.dataDir), existsSync(join(web.dataDir, 'placeholder'))]).toEqual([[], false]);
    await web.start(agentCommand);
    // The agent registers its service, and Consul's leader the node's own check, in either order.
    await eventually(
      async () => (await checks())['serfHealth'] === 'passing' && (await passing()) === 'web-1',
    );
    expect(await checks()).toEqual({ serfHealth: 'passing', 'service:web': 'passing' });
  });

  test('once the keys are final, an undo still names the locks of the host', async () => {
    sessions.clear();
    await lock('final', {});
    await unnoticed(() => fleet.swap(web, '-keep-node'));
    for (const phase of ['cutover', 'final']) await migrateTo(phase, ['kv']);
    const { api } = fleet.machine('eu-1');
    await eventually(async () =>
      (await api.get('/v1/grapevine/migration/status')).text.includes('"paired":0'),
    );
    await atConsul.put(`/v1/session/destroy/${sessions.get('final')}`);
    expect(await held(onHost())).toEqual(['final']);
    const body = { node: 'web-1' };
    expect(await api.json('/v1/grapevine/migration/host', body)).toMatchObject({
      consul: { lightSessions: ['final'] },
    });
    expect(await swap(['-undo'])).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('Loss: session "final"'),
    });
  }, 300_000);
});
