import { Resolver } from 'node:dns/promises';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import type { AgentProcess } from '../support/agent-process.ts';
import { TestAuthority } from '../support/certificates.ts';
import { FleetClient } from '../support/fleet-client.ts';
import { startGateway } from '../support/gateway-process.ts';
import { takePortBlock, type PortBlock } from '../support/port-block.ts';

const authority = new TestAuthority();
let block: PortBlock;
let gateway: AgentProcess;
afterAll(async () => {
  await gateway?.stop();
  await block?.release();
  authority.remove();
});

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
