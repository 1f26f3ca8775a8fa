import { randomBytes } from 'node:crypto';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { must } from '../../src/kernel/assert.ts';
import {
  projectRoot,
  runCommand,
  startAgent,
  type AgentProcess,
  type CommandResult,
} from '../support/agent-process.ts';
import { gatewayCommand } from '../support/gateway-process.ts';
import { takePortBlock, type PortBlock } from '../support/port-block.ts';
import { consulBinary, describeRealConsul, withoutGrpc } from '../support/real-consul.ts';
import { until } from '../support/until.ts';
import { agentArgs, composeText, execForm, readCompose, readDockerStages } from './docker-files.ts';

// The services run with the very arguments of the file. Only directories, host names and ports are this machine's.
// GRAPEVINE_COMPOSE_STEPS=5 runs all steps of the file's head, which takes minutes.

const compose = readCompose({ GOSSIP_KEY: randomBytes(32).toString('base64') });
const { services } = compose;
const gateways = ['eu-1', 'eu-2', 'eu-3', 'us-1'];
const ofImage = (wanted: string): string =>
  readDockerStages()[1]?.find(({ name }) => name === wanted)?.text ?? '';

describeRealConsul('the services of docker-compose.yml, run as processes', () => {
  const place = mkdtempSync(join(tmpdir(), 'compose-'));
  const [program, ...before] = gatewayCommand();
  const agents = new Map<string, AgentProcess>();
  const secrets = join(place, 'secrets');
  const rootToken = (): string => readFileSync(join(secrets, 'root.token'), 'utf8').trim();
  const get = (url: string): Promise<Response> => fetch(url, { headers: { 'X-Consul-Token': rootToken() } });
  const stopClients = new AbortController();
  let gossip: PortBlock;
  let consul: AgentProcess;
  let gateway: AgentProcess;

  const local = (arg: string): string =>
    arg
      .replace(/http:\/\/([\w-]+):8500/g, (_, name: string) => must(agents.get(name), name).url)
      .replace(
        /https:\/\/([\w-]+):8501/g,
        (_, name: string) => `https://127.0.0.1:${agents.get(name)?.ports.grpc}`,
      )
      .replace('ports { http = 8500 }', '')
      .replace('/etc/grapevine.d', secrets)
      .replace('/fleet/', join(projectRoot(), 'deploy/fleet/'))
      .replace(`${ofImage('WORKDIR')}/demo`, join(place, 'demo'))
      .replace(/retry_join = .*?]/, (list) =>
        list.replace(/eu-\d/g, (name) => `127.0.0.1:${gossip.port(gateways.indexOf(name))}`),
      )
      .replace('0.0.0.0', '127.0.0.1');

  async function start(
    service: string,
    command: readonly [string, ...string[]],
    ready: string,
  ): Promise<AgentProcess> {
    const dataDir = join(place, service);
    const volume = services[service]?.volumes[0]?.split(':')[1] ?? '';
    const args = agentArgs(compose, service).map((arg) => local(arg).replace(volume, dataDir));
    const agent = await startAgent(
      {
        command: 'env',
        namePrefix: service,
        startMsMax: 90_000,
        isServing: async (url, signal) =>
          (await fetch(`${url}${ready}`, { signal }).catch(() => undefined))?.ok === true,
        args: (configFile) => ['-C', secrets, ...command, ...args, `-config-file=${configFile}`],
        config: ({ ports: { http, dns, server, serfLan, serfWan, grpc } }) => ({
          data_dir: dataDir,
          bind_addr: '127.0.0.1',
          disable_update_check: true,
          performance: { raft_multiplier: 1 },
          ports: {
            http,
            dns,
            server,
            serf_wan: serfWan,
            ...withoutGrpc(),
            ...(service !== 'consul' && { https: grpc }),
            serf_lan: service === 'consul' ? serfLan : gossip.port(gateways.indexOf(service)),
          },
        }),
      },
      { dataDir },
    );
    agents.set(service, agent);
    return agent;
  }

  function runScript(service: string): Promise<CommandResult> {
    const [name = '', ...args] = [
      ...(services[service]?.entrypoint ?? []),
      ...agentArgs(compose, service),
    ].map(local);
    const PATH = [place, dirname(process.execPath), process.env['PATH']].join(':');
    const env = { ...services[service]?.environment, PATH };
    return runCommand(name, args, { cwd: secrets, env, signal: stopClients.signal });
  }

  beforeAll(async () => {
    // The scripts get only what the image and their mounts give them.
    cpSync(join(projectRoot(), 'scripts/demo'), join(place, 'demo'), { recursive: true });
    writeFileSync(join(place, 'package.json'), '{ "type": "module" }');
    writeFileSync(join(place, 'grapevine'), `#!/bin/sh\nexec ${gatewayCommand().join(' ')} "$@"\n`, {
      mode: 0o755,
    });
    mkdirSync(secrets);
    expect(await runScript('secrets')).toMatchObject({ code: 0 });
    gossip = await takePortBlock();
    consul = await start('consul', [consulBinary()], '/v1/catalog/nodes');
    await until(async () => (await get(`${consul.url}/v1/acl/token/self`)).ok);
    // Every `docker compose up` runs these again.
    for (const service of ['seed', 'secrets', 'seed'])
      expect(await runScript(service)).toMatchObject({ code: 0 });
    await Promise.all(gateways.map((name) => start(name, [program, ...before], '/v1/grapevine/ready')));
    gateway = must(agents.get('eu-1'), 'eu-1');
  }, 180_000);
  afterAll(async () => {
    stopClients.abort();
    await Promise.all([...agents.values()].map((agent) => agent.kill().then(() => agent.stop())));
    await gossip.release();
    rmSync(place, { recursive: true });
  });

  test("the source's health check holds", async () => {
    const [kind, name, ...args] = services['consul']?.healthcheck?.test ?? [];
    expect([kind, name]).toEqual(['CMD', 'consul']);
    const ran = await runCommand(consulBinary(), args.map(local), { env: { CONSUL_HTTP_ADDR: consul.url } });
    expect(ran.code).toBe(0);
  });

  test("the image's health check holds for a gateway, and fails where none is", async () => {
    const [node, flag, script = ''] = execForm(ofImage('HEALTHCHECK'));
    expect([node, flag]).toEqual(['node', '-e']);
    const at = (port: number): string => script.replace(':8500/', `:${port}/`);
    expect(await runCommand(process.execPath, ['-e', at(gateway.httpPort)])).toMatchObject({ code: 0 });
    expect(await runCommand(process.execPath, ['-e', at(gateway.ports.serfLan)])).toMatchObject({ code: 1 });
  });

  test("the image's own command is understood: what stops it is not the flags", async () => {
    const args = [...before, ...execForm(ofImage('CMD')), '-config-file=/nowhere.json'];
    const ran = await runCommand(program, args);
    expect(ran.code).toBe(1);
    expect(ran.stderr).toContain('/nowhere.json');
  });

  test("clients work through the gateways, and the steps of the file's head reach a report", async () => {
    const clients = runScript('clients');
    await until(async () => (await get(`${consul.url}/v1/kv/app/carts/?keys`)).ok);
    const steps = [...composeText().matchAll(/^# +docker compose exec eu-1 grapevine (.*)$/gm)].map(
      ([, line = '']) => line,
    );
    let printed = '';
    for (const line of steps.slice(0, Number(process.env['GRAPEVINE_COMPOSE_STEPS'] ?? 3))) {
      const ran = await runCommand(program, [...before, ...local(line).split(' ')], {
        cwd: secrets,
        env: { ...services['eu-1']?.environment, CONSUL_HTTP_ADDR: gateway.url },
      });
      expect({ line, said: ran.code === 0 ? '' : ran.stdout + ran.stderr }).toEqual({ line, said: '' });
      printed += ran.stdout;
    }
    expect(printed).toMatch(/Done\. In phase shadow.*What clients would notice/s);
    expect(await (await get(`${gateway.url}/v1/grapevine/groups`)).json()).toMatchObject([
      { Region: 'eu', Size: 3 },
    ]);
    expect((await fetch(`${gateway.url}/ui/migration`)).status).toBe(200);
    stopClients.abort();
    expect((await clients).stdout).toMatch(/writes acknowledged/);
  }, 600_000);
});
