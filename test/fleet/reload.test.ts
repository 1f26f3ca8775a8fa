import { Resolver } from 'node:dns/promises';
import { copyFileSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, expect, test } from '@jest/globals';
import { runCommand, type AgentProcess } from '../support/agent-process.ts';
import { TestAuthority } from '../support/certificates.ts';
import { FleetClient } from '../support/fleet-client.ts';
import { gatewayCommand, startGateway } from '../support/gateway-process.ts';
import { takePortBlock, type PortBlock } from '../support/port-block.ts';
import { describeRealConsul, startRealConsul } from '../support/real-consul.ts';
import { eventually } from '../support/reference/fleet.ts';

const authority = new TestAuthority();
let block: PortBlock;
let gateway: AgentProcess;
afterEach(async () => {
  await gateway?.stop();
  await block?.release();
});
afterAll(() => authority.remove());

test('a reload applies tokens, verify_incoming and dns_config', async () => {
  block = await takePortBlock();
  const file = join(authority.directory, 'reloaded.json');
  const configure = (config: object): void => writeFileSync(file, JSON.stringify(config));
  configure({ acl: { tokens: { default: 'root' } } });
  const { certFile, keyFile } = authority.issue('server');
  gateway = await startGateway({
    args: [`-config-file=${file}`],
    config: {
      acl: { enabled: true, default_policy: 'deny', tokens: { initial_management: 'root' } },
      ports: { https: block.port(0) },
      tls: { https: { ca_file: authority.caFile, cert_file: certFile, key_file: keyFile } },
    },
  });
  const reload = async (config: object): Promise<void> => {
    configure(config);
    expect((await fetch(`${gateway.url}/v1/agent/reload?token=root`, { method: 'PUT' })).status).toBe(200);
  };
  /** Without a token and without a client certificate, on a new connection. */
  const status = async (): Promise<number | 'refused'> => {
    const client = new FleetClient(`https://127.0.0.1:${block.port(0)}`, {
      ca: readFileSync(authority.caFile, 'utf8'),
    });
    const answer = await client.get('/v1/agent/self').catch(() => undefined);
    client.close();
    return answer?.status ?? 'refused';
  };
  expect(await status()).toBe(200);

  await reload({ tls: { https: { verify_incoming: true } } });
  expect(await status()).toBe('refused');

  await reload({ acl: { tokens: { dns: 'root' } }, dns_config: { node_ttl: '77s' } });
  expect(await status()).toBe(403);
  const resolver = new Resolver({ timeout: 10_000 });
  resolver.setServers([`127.0.0.1:${gateway.ports.dns}`]);
  expect(await resolver.resolve4(`${gateway.nodeName}.node.consul`, { ttl: true })).toMatchObject([
    { ttl: 77 },
  ]);
}, 120_000);

test('a reload publishes a new service with the new token', async () => {
  block = await takePortBlock();
  const file = join(authority.directory, 'services.json');
  const configure = (token: string, services: readonly object[]): void =>
    writeFileSync(
      file,
      JSON.stringify({ acl: { tokens: { config_file_service_registration: token } }, services }),
    );
  configure('deleted', []);
  gateway = await startGateway({
    args: [`-config-file=${file}`],
    config: {
      acl: { enabled: true, default_policy: 'deny', tokens: { initial_management: 'root', default: 'root' } },
    },
  });
  configure('root', [{ name: 'web' }]);
  await fetch(`${gateway.url}/v1/agent/reload`, { method: 'PUT' });
  expect(await (await fetch(`${gateway.url}/v1/catalog/services`)).json()).toHaveProperty('web');
}, 120_000);

describeRealConsul('a reload during a migration', () => {
  test('takes the new token and certificates, and refuses half-written files', async () => {
    block = await takePortBlock();
    const { certFile, keyFile } = authority.issue('consul');
    const consul = await startRealConsul({
      config: {
        acl: { enabled: true, default_policy: 'allow', tokens: { master: 'root' } },
        ports: { https: block.port(0) },
        verify_incoming_https: true,
        ca_file: authority.caFile,
        cert_file: certFile,
        key_file: keyFile,
      },
    });
    const next = new TestAuthority();
    const admin = new FleetClient(consul.url, { token: 'root' });
    try {
      await eventually(async () => (await admin.get('/v1/acl/token/self')).status === 200);
      const old = await admin.json<{ AccessorID: string; SecretID: string }>('/v1/acl/token', {
        Policies: [{ Name: 'global-management' }],
      });
      const tokenFile = join(next.directory, 'token');
      writeFileSync(tokenFile, old.SecretID);
      const files = {
        token_file: tokenFile,
        ca_file: authority.caFile,
        cert_file: certFile,
        key_file: keyFile,
      };
      const settings = join(next.directory, 'migration.json');
      writeFileSync(
        settings,
        JSON.stringify({ migration: { source: `https://127.0.0.1:${block.port(0)}`, ...files } }),
      );
      gateway = await startGateway({ args: [`-config-file=${settings}`] });
      const reload = async (): Promise<string> =>
        (await fetch(`${gateway.url}/v1/agent/reload?token=root`, { method: 'PUT' })).text();
      writeFileSync(tokenFile, '');
      expect(await reload()).toContain(`${tokenFile} is empty`);
      writeFileSync(tokenFile, 'root');
      const renewed = next.issue('consul');
      copyFileSync(next.caFile, authority.caFile);
      copyFileSync(renewed.certFile, certFile);
      expect(await reload()).toContain('migration.key_file cannot be used');
      copyFileSync(renewed.keyFile, keyFile);
      expect(await reload()).toBe('');
      await admin.ask('DELETE', `/v1/acl/token/${old.AccessorID}`);
      await consul.restart();
      // Without its settings the migration keeps its credentials, and their files may go.
      writeFileSync(settings, '{}');
      rmSync(tokenFile);
      expect(await reload()).toBe('');

      await eventually(async () => (await fetch(`${gateway.url}/v1/kv/absent?consistent`)).status === 404);
      const [program, ...first] = gatewayCommand();
      const run = await runCommand(program, [
        ...first,
        'migrate',
        'run',
        '-to=mirror',
        '-token=root',
        `-http-addr=${gateway.url}`,
      ]);
      expect(run).toMatchObject({ code: 0 });
      // Only the copier reads this, with the migration's token. Consul refuses the deleted one.
      await admin.putKey('after-the-reload', 'x');
      const status = `${gateway.url}/v1/grapevine/migration/status?token=root`;
      await eventually(async () => /"copiedBytes":\s*1\b/.test(await (await fetch(status)).text()));
    } finally {
      admin.close();
      next.remove();
      await consul.stop();
    }
  }, 240_000);
});
