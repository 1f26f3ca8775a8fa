import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { AgentProcess } from '../support/agent-process.ts';
import type { FleetClient } from '../support/fleet-client.ts';
import { FleetProcess, type FleetGateway } from '../support/fleet-process.ts';
import { startLightAgent } from '../support/light-agent-process.ts';

// What `status` and `migrate zones` tell the operator of two regions. eu has the root zone.

let fleet: FleetProcess;
let eu: FleetGateway;
let us: FleetGateway;
const hosts: AgentProcess[] = [];

beforeAll(async () => {
  fleet = await FleetProcess.start({ regions: ['eu', 'us'] });
  [eu, us] = [fleet.gateway('g1'), fleet.gateway('g2')];
}, 120_000);
afterAll(async () => {
  await Promise.all(hosts.map((host) => host.stop()));
  await fleet?.close();
});

/** The lines of `status` about a cut of that region. */
async function costOf(region: string): Promise<string> {
  const { stdout } = await eu.cli('status');
  return new RegExp(`^If ${region} is cut off.*\\n(  .*\\n?)*`, 'm').exec(stdout)?.[0] ?? stdout;
}

async function acquire(client: FleetClient, key: string): Promise<string> {
  const { ID } = await client.json<{ ID: string }>('/v1/session/create', {});
  return (await client.put(`/v1/kv/${key}?acquire=${ID}`)).text.trim();
}

test('after a restart, migrate zones still keeps the prefixes of a transaction together', async () => {
  const set = (Key: string): object => ({ KV: { Verb: 'set', Key, Value: '' } });
  await us.json('/v1/txn', [set('orders/1'), set('stock/1')]);
  await us.terminate();
  await us.restart();
  await fleet.untilTogether();
  for (let n = 0; n < 20; n++) await us.putKey(`orders/${n}`, 'new');
  await us.putKey('rare/key', 'new');
  const { stdout } = await eu.cli('migrate', 'zones', '-apply');
  expect(stdout).toContain(
    `rare/ in eu, used in us: it has too few writes for a zone of its own. To move it to us: grapevine zone delegate rare/ ${us.name}\n`,
  );
  for (const prefix of ['orders/', 'stock/']) await fleet.untilOwner(prefix, us.name);
  await us.json('/v1/txn', [set('orders/1'), set('stock/1')]);
}, 240_000);

test('status names a lock once a standby waits for it in another region than its zone', async () => {
  await fleet.delegate('jobs/', us.name);
  expect(await acquire(us, 'jobs/nightly/.lock')).toBe('true');
  await eu.untilAnswer('/v1/kv/jobs/nightly/.lock', ({ status }) => status === 200);
  await us.get('/v1/kv/jobs/nightly/.lock?index=1');
  await eu.get('/v1/kv/jobs/nightly/.lock?index=1');
  expect(await costOf('eu')).toContain(
    'No standby in this region can take over 1 lock: jobs/nightly/.lock (needs us).',
  );
  expect(await costOf('us')).not.toContain('jobs/');
}, 120_000);

test('status names external nodes for the regions that do not own them', async () => {
  await eu.json('/v1/catalog/register', { Node: 'Billing-DB', Address: '192.0.2.1' });
  expect(await costOf('us')).toMatch(/1 external node cannot be changed.*: Billing-DB \(needs eu\)/);
  expect(await costOf('eu')).not.toContain('external');
  expect((await eu.cli('zone', 'delegate', '-external-nodes', '', us.name)).code).toBe(0);
  expect(await costOf('eu')).toContain('Billing-DB (needs us)');
  expect(await costOf('us')).not.toContain('external');
}, 120_000);

test('status warns of new hosts until the files of one host name a gateway of its region', async () => {
  const startHost = async ({ agent }: FleetGateway): Promise<void> => {
    hosts.push(await startLightAgent([agent.url], { config: { grapevine: { region: 'us' } } }));
  };
  await startHost(eu);
  const isWarned = async (): Promise<boolean> =>
    /new host cannot start.* Add 127\.0\.0\.1 to/.test(await costOf('us'));
  await fleet.until('status warns', isWarned);
  expect(await costOf('eu')).not.toContain('new host');
  await startHost(us);
  await fleet.until('status no longer warns', async () => !(await isWarned()));
}, 240_000);
