import { Resolver } from 'node:dns/promises';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { Step } from '../../../migration/init/way.ts';
import { must } from '../../../src/kernel/assert.ts';
import { runCommand, type CommandResult } from '../../support/agent-process.ts';
import { gatewayCommand } from '../../support/gateway-process.ts';
import { isPatient, patientFlags } from '../../support/patience.ts';
import { describeRealConsul } from '../../support/real-consul.ts';
import { eventually, ReferenceFleet } from '../../support/reference/fleet.ts';
import type { Machine } from '../../support/reference/machine.ts';
import { shortenBypassWindow } from '../../support/short-waits.ts';
import { Server } from './site.ts';

jest.setTimeout(900_000);

const names = ['dc1', 'dc2', 'dc3'];
/** With `GRAPEVINE_DRILL=1` each datacenter has three servers. A lone server's swap asks for -force, as the steps say. */
const size = isPatient ? 1 : 3;
const force = size === 1 ? ['-force'] : [];
const wanAddressOf = ({ address }: Machine): string =>
  address.replace(/\d+$/, (last) => String(100 + Number(last)));

// dc2 does not replicate tokens, and dc3 has WAN addresses of its own. These tests share their processes, and each goes on from the one before.
describeRealConsul('a federation of three datacenters with TLS and ACLs is migrated in place', () => {
  let fleet: ReferenceFleet;
  let servers: readonly Server[];
  let steps: readonly Step[];
  let typed = 0;
  const revoked: string[] = [];
  const written: (readonly [key: string, datacenter: string])[] = [];
  const translators: ReturnType<typeof createServer>[] = [];
  const serversOf = (name: string): readonly Server[] =>
    servers.filter(({ machine }) => machine.datacenter === name);
  const firstOf = (name: string): Server => must(serversOf(name)[0]);
  const out = (): string => join(must(fleet.servers[0]).directory, '../files');

  function command(name: string, args: readonly string[]): Promise<CommandResult> {
    const { url, servername = '' } = must(fleet.servers.find(({ datacenter }) => datacenter === name));
    const env = {
      CONSUL_HTTP_ADDR: url,
      CONSUL_HTTP_TOKEN: fleet.tokens.root,
      CONSUL_CACERT: fleet.caFile,
      CONSUL_TLS_SERVER_NAME: servername,
    };
    const [program, ...first] = gatewayCommand();
    return runCommand(program, [...first, ...args], { env });
  }

  /** There is no systemd, so the lines with `ssh` are done by `Server`. It waits neither for 30 minutes of evidence nor for a question. */
  async function type(line: string, datacenter = 'dc1'): Promise<string> {
    typed += 1;
    const server = servers.find(({ machine }) => line.startsWith(`ssh ${machine.address} `));
    if (line.endsWith('start grapevine-agent')) await server?.startGateway();
    else if (line.endsWith('-take-ports')) await server?.move('-take-ports', ...force);
    else if (line.endsWith('--now grapevine-consul')) await server?.consul.kill();
    else if (server !== undefined) expect(line).toContain(`< ${join(out(), server.machine.datacenter)}/`);
    if (server !== undefined) return '';
    const flags = line.includes('migrate run')
      ? ['-yes', ...patientFlags]
      : line.includes('migrate finish')
        ? ['-yes']
        : [];
    const { code, stdout, stderr } = await command(datacenter, [
      ...line.replace('30m', '2s').split(' ').slice(1),
      ...flags,
    ]);
    expect(code === 0 ? '' : `${line} in ${datacenter}: ${stdout}${stderr}`).toBe('');
    return stdout;
  }

  /** Types the printed lines that match, in their order. */
  async function follow(pattern: RegExp, only?: string): Promise<string> {
    let said = '';
    for (const { commands, datacenter } of steps.filter(
      (step) => only === undefined || step.datacenter === only,
    ))
      for (const line of commands.filter((each) => pattern.test(each))) said = await type(line, datacenter);
    return said;
  }

  /** The first step has the lines of all datacenters. */
  async function startGateways(name: string): Promise<void> {
    for (const line of must(steps[0]).commands)
      if (serversOf(name).some(({ machine }) => line.startsWith(`ssh ${machine.address} `))) await type(line);
  }

  /** The servers on which the playbook would turn Consul off. */
  const unneeded = (): readonly Server[] =>
    servers.filter(({ machine }) => existsSync(`${machine.dataDir}-grapevine/swap-state-unneeded`));

  const createToken = (): Promise<{ AccessorID: string; SecretID: string }> =>
    firstOf('dc3').api.json('/v1/acl/token', { Policies: [{ Name: 'app' }] });
  const isValid = async (name: string, secret: string): Promise<boolean> =>
    (await firstOf(name).machine.client(secret).get('/v1/kv/app/none')).status !== 403;

  /** Between all datacenters: writes and reads with `?dc=`, a failover query, and a new global token, which is then revoked. */
  async function expectFederated(): Promise<void> {
    const primary = firstOf('dc1').api;
    const { AccessorID, SecretID } = await createToken();
    for (const from of names) {
      const { api } = firstOf(from);
      for (const to of names) {
        const key = `crossed/${written.length}`;
        await eventually(async () => (await api.put(`/v1/kv/${key}?dc=${to}`, 'x')).status === 200, 60_000);
        written.push([key, to]);
      }
      const stored = await Promise.all(
        written.map(async ([key, to]) => (await api.get(`/v1/kv/${key}?raw&consistent&dc=${to}`)).text),
      );
      expect(new Set(stored)).toEqual(new Set(['x']));
      const found = await api.json<{ Datacenter: string; Nodes: unknown[] }>('/v1/query/next/execute');
      expect([found.Datacenter, found.Nodes.length]).toEqual([nextOf(from), 1]);
      await eventually(() => isValid(from, SecretID), 60_000);
    }
    expect((await primary.ask('DELETE', `/v1/acl/token/${AccessorID}`)).status).toBe(200);
    revoked.push(SecretID);
    for (const name of names) {
      await eventually(async () => !(await isValid(name, SecretID)), 90_000);
      for (const secret of revoked) expect(await isValid(name, secret)).toBe(false);
    }
    for (const { api, clients } of servers)
      expect([await clients.holdsLock(api), await clients.lostWrites(api)]).toEqual([true, []]);
  }
  const nextOf = (name: string): string => must(names[(names.indexOf(name) + 1) % names.length]);

  beforeAll(async () => {
    fleet = await ReferenceFleet.start({
      system: 'consul',
      layout: 'three datacenters',
      serversMax: size,
      serverConfig: { performance: { raft_multiplier: 2 }, acl: { token_ttl: '2s' } },
      prepare(machine) {
        const wan = wanAddressOf(machine);
        const own = {
          dc2: { acl: { enable_token_replication: false } },
          dc3: { advertise_addr_wan: wan, serf_wan: wan },
        }[machine.datacenter];
        machine.write('z-own.json', JSON.stringify({ bootstrap_expect: size, ...own }));
        if (machine.datacenter !== 'dc3') return;
        // As the translation of addresses that stands before such servers. Consul's RPC listens at one address only.
        const translator = createServer((outer) => {
          const inner = connect(8300, machine.address);
          for (const [from, to] of [
            [outer, inner],
            [inner, outer],
          ] as const) {
            const end = (): void => void to.destroy();
            from.on('error', end).on('close', end).pipe(to);
          }
        });
        translators.push(translator.listen(8300, wan));
      },
    });
    servers = fleet.servers.map(
      (machine) => new Server(machine, join(out(), machine.datacenter, 'grapevine-agent.hcl')),
    );
    for (const name of names) {
      const { api, machine } = firstOf(name);
      await eventually(
        async () =>
          (await api.json<string[]>('/v1/catalog/datacenters')).length === 3 &&
          (await api.put('/v1/kv/up')).status === 200,
      );
      await api.json('/v1/catalog/register', {
        Node: 'outside',
        Address: machine.address,
        Service: { Service: `only-${name}` },
      });
      const query = {
        Name: 'next',
        Service: { Service: `only-${nextOf(name)}`, Failover: { Datacenters: [nextOf(name)] } },
      };
      await api.ask('POST', '/v1/query', JSON.stringify(query));
    }
    await Promise.all(servers.map(({ clients }) => clients.start()));
  });
  afterAll(async () => {
    await Promise.all([...(servers ?? []).map(({ clients }) => clients.stop()), fleet?.close()]);
    await Promise.all(translators.map((each) => once(each.close(), 'close')));
  });

  test('one `migrate init` writes the files of all, and a run elsewhere makes no second gossip key', async () => {
    const made = JSON.parse(await type(`grapevine migrate init -json -out=${out()}`)) as {
      files: string[];
      steps: Step[];
    };
    ({ steps } = made);
    expect(made.files).toEqual(names.map((name) => join(out(), name, 'grapevine-agent.hcl')));
    expect(steps[0]?.text).toMatch(/port 8311 within a datacenter, and on port 8312/);
    expect(
      steps.flatMap(({ commands, datacenter }) => (commands[0]?.includes('finish') ? datacenter : [])),
    ).toEqual(names);
    expect(await command('dc2', ['migrate', 'init', `-out=${out()}-2`])).toMatchObject({
      code: 1,
      stderr: expect.stringContaining(`:${out()}/gossip.key to ${out()}-2/gossip.key`),
    });
    const again = await command('dc3', ['migrate', 'init', `-out=${out()}`]);
    expect(again.stdout.match(/^(Kept|Wrote|Warning: kept)/gm)).toEqual(['Kept', 'Kept', 'Kept']);
    expect(again.stdout).toMatch(/On a server of dc1.*finish here first/);
  });

  test('a datacenter takes its ports and serves reads before the others have gateways, and after an undo it works as before', async () => {
    shortenBypassWindow(out());
    await startGateways('dc3');
    await follow(/-take-ports/, 'dc3');
    await type('grapevine migrate run -to local-reads', 'dc3');
    await expectFederated();
    await type('grapevine migrate run -to shadow', 'dc3');
    for (const server of serversOf('dc3')) await server.move('-undo', ...force);
    expect(await firstOf('dc3').isGateway()).toBe(false);
    await expectFederated();
  });

  test('the datacenters work together in different phases, and through a rollback', async () => {
    await startGateways('dc2');
    await eventually(async () => (await firstOf('dc2').api.get('/v1/kv/_gw/started/?keys')).status === 200);
    // The port of a stopped gateway refuses connections, as a firewall does that rejects them.
    await firstOf('dc2').gateway?.kill();
    const { stdout, stderr } = await firstOf('dc3').swap('-take-ports', '-dry-run', ...force);
    expect(stdout + stderr).toMatch(/connections to \S+ \(dc2\) are refused/);
    expect(stdout + stderr).toMatch(/no gateway runs at \S+ \(dc1\)/);
    await firstOf('dc2').startGateway();
    await follow(/-take-ports/, 'dc2');
    await expectFederated();
    await startGateways('dc1');
    for (const name of ['dc1', 'dc3']) await follow(/-take-ports/, name);
    expect(await follow(/-to cutover/, 'dc2')).toContain('cutover');
    await expectFederated();
    await type('grapevine migrate run -to local-reads', 'dc2');
    await expectFederated();
    await follow(/-to cutover/);
    await expectFederated();
  });

  test('a token that is revoked after the `finish` of the primary ends in each secondary with its `finish`, and no secondary rolls back', async () => {
    const { AccessorID, SecretID } = await createToken();
    for (const name of names) await eventually(() => isValid(name, SecretID), 60_000);
    const said = [await follow(/finish/, 'dc1')];
    const path = `/v1/acl/token/${AccessorID}`;
    expect(await firstOf('dc2').api.ask('DELETE', path)).toMatchObject({
      status: 500,
      text: expect.stringContaining('Run "grapevine migrate finish" in dc2'),
    });
    expect((await firstOf('dc1').api.ask('DELETE', path)).status).toBe(200);
    revoked.push(SecretID);
    expect(await isValid('dc1', SecretID)).toBe(false);
    expect(await command('dc3', ['migrate', 'run', '-to=local-reads', '-yes'])).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('dc1 has imported the ACLs'),
    });
    said.push(await follow(/finish/, 'dc2'));
    expect(await isValid('dc2', SecretID)).toBe(false);
    expect(unneeded()).toHaveLength(0);
    for (const each of said) {
      expect(each).toMatch(/Keep Consul running, since .*dc3 may still need it/);
      expect(each).not.toMatch(/systemctl|Consul can be turned off/);
    }
  });

  test('only the last `finish` says to turn Consul off, and names the servers of all datacenters', async () => {
    const last = (await follow(/finish/, 'dc3')).match(/(?<=^ {2})ssh .*grapevine-consul/gm) ?? [];
    expect(last).toHaveLength(servers.length);
    await eventually(() => Promise.resolve(unneeded().length === servers.length), 20_000);
    for (const line of last) await type(line);
    await expectFederated();
  });

  test('after the last steps, discovery and DNS of the other datacenters survive a cut', async () => {
    await follow(/ share | follow /);
    const { api, machine } = firstOf('dc2');
    await api.json('/v1/agent/token/dns', { Token: fleet.tokens.root }).catch(() => undefined);
    const resolver = new Resolver({ timeout: 3000, tries: 1 });
    resolver.setServers([`${machine.address}:8600`]);
    const others = servers
      .filter((each) => each.machine.datacenter !== 'dc2')
      .map(({ gateway }) => must(gateway).pid);
    await eventually(
      async () =>
        (await api.json<{ Copies: { Rows: number }[] }>('/v1/grapevine/status')).Copies.filter(
          ({ Rows }) => Rows > 0,
        ).length === 3,
    );
    for (const pid of others) process.kill(pid, 'SIGSTOP');
    try {
      for (const name of ['dc1', 'dc3']) {
        expect(await api.json(`/v1/health/service/only-${name}?dc=${name}&stale`)).toHaveLength(1);
        expect(await resolver.resolve4(`only-${name}.service.${name}.consul`)).toEqual([
          firstOf(name).machine.address,
        ]);
      }
      expect(await api.json('/v1/query/next/execute')).toMatchObject({ Datacenter: 'dc3', Nodes: [{}] });
    } finally {
      for (const pid of others) process.kill(pid, 'SIGCONT');
    }
    await expectFederated();
    process.stderr.write(`${typed} commands, with the undo and the rollback\n`);
  });
});
