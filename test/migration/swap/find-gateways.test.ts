import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { AgentConfig } from '../../../compat/config/agent-config.ts';
import { hostPortOffset } from '../../../compat/config/resolve-host-listener.ts';
import { findGateways } from '../../../migration/swap/find-gateways.ts';
import { load } from '../../compat/config/loading.ts';
import { startGateway, type GatewayProcess } from '../../support/gateway-process.ts';

const data_dir = mkdtempSync(join(tmpdir(), 'grapevine-new-host-'));
let gateway: GatewayProcess;
beforeAll(async () => void (gateway = await startGateway()), 60_000);
afterAll(async () => {
  await gateway.stop();
  rmSync(data_dir, { recursive: true });
});

/** The gateway's API stands where a server's listener for hosts would be, which is tried first. */
function hostWith(entry: string): Promise<AgentConfig> {
  const ports = { server: Number(new URL(gateway.url).port) - hostPortOffset };
  return load({ flags: { data_dir, bind_addr: '127.0.0.1', retry_join: [entry], ports } });
}

test.each(['127.0.0.1', '127.0.0.1:8301', 'exec=/bin/echo 127.0.0.1:8301'])(
  'a new host finds the gateway by retry_join = ["%s"]',
  async (entry) => {
    expect(await findGateways(await hostWith(entry))).toMatchObject({
      value: { gateways: [gateway.url] },
    });
  },
);

test("a host keeps the name in retry_join beside the address that Consul's agent knows", async () => {
  const host = await hostWith('localhost');
  expect(await findGateways(host, [`127.0.0.1:${host.ports.server}`])).toMatchObject({
    value: { gateways: [gateway.url, gateway.url.replace('127.0.0.1', 'localhost')] },
  });
});

test('a discovery that fails is named', async () => {
  expect(await findGateways(await hostWith('exec=/bin/false'))).toMatchObject({
    error: expect.stringContaining('exec=/bin/false: exit status 1'),
  });
});
