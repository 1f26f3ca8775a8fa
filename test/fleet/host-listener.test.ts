import { randomBytes, randomUUID } from 'node:crypto';
import { copyFileSync, readFileSync } from 'node:fs';
import http from 'node:http';
import https from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, afterEach, expect, test } from '@jest/globals';
import { proofHeader, proofText } from '../../compat/light/host-proof.ts';
import { heartbeatMs } from '../../compat/light/protocol.ts';
import { connectTarget } from '../../compat/http/multiplex/frames.ts';
import { routeTable } from '../../compat/routes/table.ts';
import { runCommand, type AgentProcess } from '../support/agent-process.ts';
import { TestAuthority, type CertificatePair } from '../support/certificates.ts';
import { FleetClient } from '../support/fleet-client.ts';
import { gatewayCommand, startGateway } from '../support/gateway-process.ts';
import { startLightAgent } from '../support/light-agent-process.ts';
import { eventually } from '../support/reference/fleet.ts';
import { loopbackSite } from '../support/reference/site.ts';
import { describeNeeding } from '../support/tools.ts';

describeNeeding(['Linux', 'openssl'], 'the listener for hosts', () => {
  const [authority, stranger] = [new TestAuthority(), new TestAuthority()];
  const [ofServer, ofHost] = [authority.issue('server', 'server.dc1.consul'), authority.issue('host')];
  const [root, ofNode, reader] = [randomUUID(), randomUUID(), randomUUID()];
  const encrypt = randomBytes(32).toString('base64');
  const filesOf = ({ certFile, keyFile }: CertificatePair) => ({ cert_file: certFile, key_file: keyFile });
  const tls = { ca_file: authority.caFile, ...filesOf(ofServer) };
  const acl = { enabled: true, default_policy: 'deny', tokens: { initial_management: root, default: root } };
  const ends: (() => unknown)[] = [];
  let address = '';

  afterEach(async () => {
    for (const end of ends.splice(0).toReversed()) await end();
  });
  afterAll(() => {
    for (const each of [authority, stranger]) each.remove();
  });

  function kept(agent: AgentProcess): AgentProcess & { readonly api: FleetClient } {
    const api = new FleetClient(agent.url, { token: root });
    ends.push(
      () => agent.stop(),
      () => api.close(),
    );
    return Object.assign(agent, { api });
  }

  async function start(config: object) {
    const site = await loopbackSite();
    ends.push(() => site.close());
    ({ address } = await site.add('server'));
    const own = {
      bind_addr: address,
      encrypt,
      ports: { server: 8300 },
      grapevine: { listen_for_hosts: true },
    };
    const gateway = kept(await startGateway({ config: { ...own, ...config } }));
    await eventually(async () => (await gateway.api.put('/v1/kv/a', 'hidden')).status === 200);
    return Object.assign(gateway, { site });
  }

  interface Caller extends https.RequestOptions {
    readonly isPlain?: boolean;
    readonly pair?: CertificatePair;
  }

  function ask(path: string, { isPlain, pair, ...options }: Caller = {}): Promise<string> {
    return new Promise((resolve, reject) => {
      (isPlain === true ? http : https)
        .request({
          host: address,
          port: 8310,
          path,
          agent: false,
          servername: 'server.dc1.consul',
          ca: readFileSync(authority.caFile),
          ...(pair && { cert: readFileSync(pair.certFile), key: readFileSync(pair.keyFile) }),
          ...options,
        })
        .on('response', (response) =>
          resolve(text(response).then((body) => `${response.statusCode} ${body}`)),
        )
        .on('connect', ({ statusCode }, socket) => resolve(socket.destroy() && `${statusCode} `))
        .on('error', reject)
        .end();
    });
  }

  const read = (caller?: Caller): Promise<string> => ask('/v1/kv/a?raw', caller);
  const connect = (caller?: Caller): Promise<string> =>
    ask(connectTarget('short'), { ...caller, method: 'CONNECT' });
  const startHost = async (config: object, name = 'server.dc1.consul') =>
    kept(
      await startLightAgent([`https://${address}:8310`], {
        config: { ca_file: authority.caFile, grapevine: { gateway_tls_server_name: name }, ...config },
      }),
    );

  test("without verify_incoming it takes both kinds of connection, and offers nothing of the server's own", async () => {
    const { api } = await start({ ...tls, acl, ui: true, http_config: { block_endpoints: ['/v1/catalog'] } });
    const headers = { 'x-consul-token': root };
    for (const isPlain of [true, false]) {
      expect(await read({ isPlain, headers })).toBe('200 hidden');
      expect(await read({ isPlain })).toMatch(/^403 /);
      expect(await connect({ isPlain })).toBe('200 ');
    }
    expect(await ask('/v1/catalog/nodes', { headers })).toMatch(/^200 /);
    for (const path of ['/ui/', '/v1/unknown']) expect(await ask(path, { headers })).toMatch(/^404 /);

    const offered: string[] = [];
    const ofServers = routeTable.filter(({ path }) =>
      /^\/v1\/(agent|grapevine|event)\/|keyring|metrics/.test(path),
    );
    for (const { path } of ofServers) {
      const answer = await ask(path, { isPlain: true, headers, method: 'OPTIONS' });
      if (!/^403 (The listener|Only an attached)/.test(answer))
        offered.push(path.replace('/v1/grapevine/', ''));
    }
    expect(offered.toSorted()).toEqual([
      ...['connect/authorize', 'connect/ca/leaf/', 'connect/ca/roots', 'metrics/stream'].map(
        (name) => `/v1/agent/${name}`,
      ),
      ...['attach', 'heartbeat', 'leave', 'names', 'ready', 'rights'].map((name) => `agents/${name}`),
      'locks',
      'migration/host',
    ]);

    const host = await startHost({ acl: { tokens: { agent: root } } }, '*');
    expect(await host.api.json('/v1/agent/members')).toHaveLength(2);
    expect(await host.api.get('/v1/operator/keyring')).toMatchObject({ status: 403 });
    expect(JSON.stringify(await api.json('/v1/agent/members'))).not.toContain('8310');
  });

  test('with verify_incoming only a certificate of the CA is enough, and a reload applies another CA', async () => {
    const caFile = join(authority.directory, 'trusted.pem');
    copyFileSync(authority.caFile, caFile);
    const { api } = await start({ ...tls, ca_file: caFile, verify_incoming_rpc: true });
    const [foreign, resuming] = [stranger.issue('host'), new https.Agent()];
    const headers = { [proofHeader]: proofText({ node: 'a', token: root, secret: '' }) };
    for (const caller of [
      { isPlain: true },
      { headers },
      { pair: foreign },
      { agent: resuming },
      { agent: resuming },
    ])
      for (const way of [read, connect]) expect(await way(caller)).toMatch(/^403 /);
    const host = await startHost(filesOf(ofHost));
    expect((await host.api.get('/v1/kv/a?raw')).text).toBe('hidden');

    copyFileSync(stranger.caFile, caFile);
    expect((await api.put('/v1/agent/reload')).status).toBe(200);
    expect(await read({ pair: ofHost })).toMatch(/^403 /);
    expect(await read({ pair: foreign })).toBe('200 hidden');
  });

  test('with auto_encrypt a token of a node is enough, and after its deletion the host only reports', async () => {
    const { api } = await start({ ...tls, acl, verify_incoming: true, auto_encrypt: { allow_tls: true } });
    await api.json('/v1/acl/token', { SecretID: reader });
    const identity = { NodeIdentities: [{ NodeName: 'web', Datacenter: 'dc1' }] };
    const { AccessorID } = await api.json<{ AccessorID: string }>('/v1/acl/token', {
      SecretID: ofNode,
      ...identity,
    });
    const proving = (token: string): Caller => ({
      headers: {
        'x-consul-token': root,
        [proofHeader]: proofText({ node: 'web', token, secret: 'guessed' }),
      },
    });
    for (const caller of [
      {},
      proving(''),
      proving(reader),
      proving(randomUUID()),
      { ...proving(ofNode), isPlain: true },
    ])
      for (const way of [read, connect]) expect(await way(caller)).toMatch(/^403 /);
    expect(await read(proving(ofNode))).toBe('200 hidden');

    const host = await startHost({ node_name: 'web', acl: { enabled: true, tokens: { agent: ofNode } } });
    expect((await host.api.get('/v1/kv/a?raw')).text).toBe('hidden');
    await api.ask('DELETE', `/v1/acl/token/${AccessorID}`);
    await host.restart();
    expect(await api.json('/v1/health/node/web')).toMatchObject([{ Status: 'passing' }]);
    expect(await host.api.get('/v1/kv/a?raw')).toMatchObject({
      status: 403,
      text: expect.stringContaining('acl.tokens.agent'),
    });
    await host.api.put('/v1/agent/token/agent', JSON.stringify({ Token: root }));
    expect((await host.api.get('/v1/kv/a?raw')).text).toBe('hidden');
  });

  test('a region that `migrate init` adds is guarded alike, and its gateway serves a host that was never told of it', async () => {
    const first = await start({ ...tls, verify_incoming_rpc: true, node_name: 'first' });
    const host = await startHost(filesOf(ofHost));
    const { address: added } = await first.site.add('added');
    const [program, ...words] = gatewayCommand();
    const init = [
      'migrate',
      'init',
      `-http-addr=${first.url}`,
      `-region=us=${added}`,
      `-out=${authority.directory}`,
    ];
    const printed = await runCommand(program, [...words, ...init]);
    expect(printed.stdout + printed.stderr).toContain('Hosts must reach them on port 8310');
    const file = join(authority.directory, `dc1/${added}.hcl`);
    expect(readFileSync(file, 'utf8')).toMatch(/client_addr += "127.0.0.1"/);

    const here = `data_dir = "${authority.directory}/data" client_addr = "${added}" tls { defaults { ca_file = "${authority.caFile}", cert_file = "${ofServer.certFile}", key_file = "${ofServer.keyFile}" } }`;
    const stop = new AbortController();
    const second = runCommand(program, [...words, 'agent', `-config-file=${file}`, `-hcl=${here}`], {
      signal: stop.signal,
    });
    ends.push(
      () => second.catch(() => undefined),
      () => stop.abort(),
    );
    const wait = /^ {2}until grapevine (members .*); do /m.exec(printed.stdout)?.[1];
    await eventually(
      async () => (await runCommand('sh', ['-c', `${gatewayCommand().join(' ')} ${wait}`])).code === 0,
    );
    await eventually(async () => (await read({ host: added, pair: ofHost })) === '200 hidden');
    expect(await read({ host: added })).toMatch(/^403 /);

    const names = async (): Promise<string> => (await host.api.get('/v1/agent/self')).text;
    // A heartbeat tells the host of the new region.
    await delay(3 * heartbeatMs);
    await first.kill();
    await eventually(async () => (await names()).includes(`https://${added}:8310`));
    expect((await host.api.get('/v1/kv/a?raw&stale')).text).toBe('hidden');
  });
});
