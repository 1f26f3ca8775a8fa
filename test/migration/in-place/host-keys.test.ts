import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import type { AgentProcess } from '../../support/agent-process.ts';
import { newKey } from '../../support/fleet-process.ts';
import { gatewayCommand, startGateway } from '../../support/gateway-process.ts';
import { startLightAgent } from '../../support/light-agent-process.ts';
import { describeRealConsul } from '../../support/real-consul.ts';
import { eventually } from '../../support/reference/fleet.ts';
import { loopbackSite } from '../../support/reference/site.ts';
import { releasedProgram } from '../../support/released.ts';
import { LoneServer } from './lone-server.ts';

jest.setTimeout(240_000);

describeRealConsul('a site with a gossip key, and neither ACLs nor certificates', () => {
  const server = new LoneServer();
  const [first, second, ofStaging, afterwards] = [newKey(), newKey(), newKey(), newKey()];
  const ends: (() => unknown)[] = [() => server.stop()];
  let program = releasedProgram();
  let keyless: AgentProcess;
  let gatewayKey = '';

  const start = (encrypt: string | undefined, at = server.address): Promise<AgentProcess> =>
    startLightAgent([`http://${at}:8310`], { attaches: false, program: () => program, config: { encrypt } });

  /** Waits until the host is attached, or refused for its key. */
  async function isAdmitted(host: AgentProcess): Promise<boolean> {
    let text = '';
    await eventually(async () => {
      const response = await fetch(`${host.url}/v1/grapevine/ready`);
      text = await response.text().then((body) => (response.ok ? 'attached' : body));
      return text === 'attached' || text.includes('does not have the gossip key');
    });
    return text === 'attached';
  }

  async function admits(keys: readonly (string | undefined)[], at?: string): Promise<readonly boolean[]> {
    const hosts = await Promise.all(keys.map((key) => start(key, at)));
    return Promise.all(hosts.map((host) => isAdmitted(host).finally(() => host.stop())));
  }

  /** Leaving removes the node, and with it the host's secret. */
  async function returnsAfterLeaving(host: AgentProcess): Promise<boolean> {
    await fetch(`${host.url}/v1/agent/leave`, { method: 'PUT' });
    await eventually(() =>
      fetch(host.url).then(
        () => false,
        () => true,
      ),
    );
    await host.restart();
    return isAdmitted(host);
  }

  /** Until `finish`, a server gives its own keyring only to the program `grapevine`. */
  async function rotate(client: 'Consul' | 'Grapevine', from: string, to: string): Promise<void> {
    const headers = { 'user-agent': client };
    for (const [method, Key] of [
      ['POST', to],
      ['PUT', to],
      ['DELETE', from],
    ] as const)
      expect(
        (await fetch(`${server.url}/v1/operator/keyring`, { method, headers, body: JSON.stringify({ Key }) }))
          .status,
      ).toBe(200);
  }

  beforeAll(async () => {
    server.program = program as typeof server.program;
    await server.start({ encrypt: first });
    await server.swap();
    const file = readFileSync(join(server.directory, 'grapevine-files/grapevine-agent.hcl'), 'utf8');
    gatewayKey = must(/encrypt += "(.*)"/.exec(file)?.[1]);
    keyless = await start(undefined);
    ends.push(() => keyless.stop());
    expect(await isAdmitted(keyless)).toBe(true);
  });
  afterAll(async () => {
    for (const end of ends.toReversed()) await end();
  });

  test('keeps a host of the last release that has deleted its key, through both upgrades', async () => {
    program = server.program = gatewayCommand();
    const logged = keyless.output().length;
    await server.restartGateway();
    await eventually(() => Promise.resolve(keyless.output().includes('Attached to a gateway', logged)));
    expect(await returnsAfterLeaving(keyless)).toBe(true);
  });

  test("admits a new host only with Consul's key", async () => {
    expect(await admits([first, ofStaging, undefined])).toEqual([true, false, false]);
  });

  test('follows a rotation at Consul, and remembers it without the keyring', async () => {
    await rotate('Consul', first, second);
    expect(await admits([first, second])).toEqual([false, true]);
    rmSync(join(server.directory, 'data/serf/local.keyring'));
    await server.restartGateway();
    expect(await admits([first, second])).toEqual([false, true]);
  });

  /** Starts a gateway without Consul's files, and waits until it refuses a host of another site. Returns its address. */
  async function addGateway(encrypt: string): Promise<string> {
    const site = await loopbackSite();
    ends.push(() => site.close());
    const { address } = await site.add('added');
    const config = {
      bind_addr: address,
      bootstrap: false,
      encrypt,
      ports: { server: 8300 },
      retry_join: [`${server.address}:8311`],
      grapevine: { listen_for_hosts: true },
    };
    const added = await startGateway({ config });
    ends.push(() => added.stop());
    await eventually(async () => (await admits([ofStaging], address))[0] === false);
    return address;
  }

  test("does the same at a gateway without Consul's files", async () => {
    expect(await admits([second], await addGateway(gatewayKey))).toEqual([true]);
  });

  test("follows a rotation at the gateways, which ends Consul's key and locks out no attached host", async () => {
    await rotate('Grapevine', second, afterwards);
    await rotate('Grapevine', gatewayKey, afterwards);
    expect(await admits([second, gatewayKey, afterwards])).toEqual([false, false, true]);
    // The response to the heartbeat with this change has the new proofs.
    await fetch(`${keyless.url}/v1/agent/service/register`, { method: 'PUT', body: '{"Name":"web"}' });
    await eventually(async () =>
      (await (await fetch(`${server.url}/v1/catalog/services`)).text()).includes('web'),
    );
    expect(await returnsAfterLeaving(keyless)).toBe(true);
  });

  test("asks for a key also at a gateway that is added when no server has Consul's key in its files", async () => {
    const file = join(server.directory, 'consul.json');
    const { encrypt: _, ...others } = JSON.parse(readFileSync(file, 'utf8')) as { encrypt: string };
    writeFileSync(file, JSON.stringify(others));
    await server.restartGateway();
    expect(await admits([afterwards, undefined], await addGateway(afterwards))).toEqual([true, false]);
  });
});
