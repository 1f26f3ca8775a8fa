import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import type { StepReport } from '../../migration/steps/step-coordinator.ts';
import { FleetProcess, type FleetGateway } from '../support/fleet-process.ts';
import { gatewayCommand } from '../support/gateway-process.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../support/real-consul.ts';
import { hasCommit, releasedProgram } from '../support/released.ts';
import type { StatusBody } from '../../migration/status.ts';

jest.setTimeout(300_000);

const commit = 'de4e47c';
const management = '5b3d5e1c-0000-4000-8000-00000000cccc';
const base = '/v1/grapevine/migration';
/** Somebody without a token of their own. Gateways have a default one here, for the support code of the tests. */
const stranger = 'anonymous';

async function ask(url: string, method: string, path: string, body?: string, token = management) {
  const response = await fetch(`${url}${path}`, {
    method,
    headers: { 'X-Consul-Token': token },
    ...(body === undefined ? {} : { body }),
  });
  return { status: response.status, text: await response.text() };
}

// A shallow clone lacks the program of that commit.
const describeMixed = hasCommit(commit) ? describeRealConsul : describe.skip;

describeMixed(`a gateway of ${commit}, which looks at no rights, while a Consul with ACLs is moved`, () => {
  let consul: RealConsul;
  let fleet: FleetProcess;
  let [now, old]: FleetGateway[] = [];

  const step = async (phase: string, more: object = {}): Promise<StepReport> => {
    const order = { prefix: 'app/', phase, override: true, reason: 'a test', ...more };
    let report: StepReport | undefined;
    await fleet.until(`an answer about ${phase}`, async () => {
      const { status, text } = await ask(now!.agent.url, 'PUT', `${base}/step`, JSON.stringify(order));
      if (status !== 200) throw new Error(text);
      report = JSON.parse(text) as StepReport;
      return report.result === 'done' || report.message.includes('access-control');
    });
    return report!;
  };
  const openGateways = async (): Promise<readonly string[] | undefined> =>
    (await now!.json<StatusBody>(`${base}/status`)).openGateways;
  const atConsul = async (): Promise<string> => (await ask(consul.url, 'GET', '/v1/kv/app/written?raw')).text;

  beforeAll(async () => {
    consul = await startRealConsul({
      config: {
        acl: { enabled: true, default_policy: 'deny', tokens: { master: management, default: management } },
      },
    });
    await ask(consul.url, 'PUT', '/v1/kv/app/secret', 'secret');
    fleet = await FleetProcess.start({
      regions: [],
      config: {
        acl: { tokens: { default: management } },
        // An overridden step does not wait for a failed gateway, so a busy one must not count as failed.
        gossip_lan: { probe_interval: '5s', probe_timeout: '3s' },
        migration: { source: [consul.url], token: management },
      },
    });
    now = await fleet.add({ name: 'g1', region: 'eu', config: { bootstrap: true } });
    old = await fleet.add({ name: 'g2', region: 'eu', program: releasedProgram(commit) });
    await fleet.until('the gateways know each other', async () => (await now!.members()).size === 2);
  });
  afterAll(async () => {
    await fleet?.close();
    await consul?.stop();
  });

  test('is named, and keeps a step from opening keys unless the order names them', async () => {
    for (const phase of ['mirror', 'dual', 'shadow']) expect((await step(phase)).result).toBe('done');
    await fleet.until('it is named', async () => (await openGateways())?.join() === 'g2');
    expect((await step('local-reads')).result).toBe('blocked');
    expect((await step('local-reads', { opens: 'other/*' })).result).toBe('blocked');
    const opened = await step('local-reads', { opens: 'app/*' });
    expect([opened.result, opened.overridden]).toEqual(['done', expect.arrayContaining(['access-control'])]);
  });

  test('brings nothing into Consul that a stranger writes there, until it is upgraded', async () => {
    expect((await step('cutover', { opens: 'app/*' })).result).toBe('done');
    expect(await ask(old!.agent.url, 'PUT', '/v1/kv/app/written', 'by a stranger', stranger)).toEqual({
      status: 200,
      text: 'true',
    });
    await now!.untilKey('app/written', 'by a stranger');
    await ask(now!.agent.url, 'PUT', '/v1/kv/app/other', 'by an operator');
    await new Promise((resolve) => setTimeout(resolve, 3000));
    expect(await atConsul()).toBe('');

    await old!.terminate();
    await old!.restart({ program: gatewayCommand() });
    await fleet.until('nothing is open', async () => (await openGateways())?.length === 0);
    expect((await ask(old!.agent.url, 'GET', '/v1/kv/app/secret?raw', undefined, stranger)).status).toBe(403);
    await fleet.until('copying back goes on', async () => (await atConsul()) === 'by a stranger');
  });
});
