import { authorityOf } from '../../../src/state/migration/phases.ts';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { SourceServer } from '../../support/source-cluster.ts';
import { type Testbed, isUp, signal } from './testbed.ts';

// Faults while a Consul is moved. Each begins, lets clients work, and heals.

/** Kills the copier with writes under way, and starts it again. */
export async function killCopier(testbed: Testbed): Promise<void> {
  const gateway = await testbed.copier();
  testbed.log(`kill -9 of the copier ${gateway.name}`);
  await gateway.kill();
  await testbed.work(20);
  await gateway.restart();
  await allTogether(testbed);
}

/** Kills the coordinator of a step in the middle of it, and starts it again. The step is then made, or it is not. */
export async function killCoordinator(
  testbed: Testbed,
  prefix: string,
  step: () => Promise<unknown>,
): Promise<void> {
  const gateway = await testbed.coordinator();
  const stepping = step().catch((error: unknown) => error);
  await testbed
    .until(
      'the step is under way',
      async () => {
        const body = await gateway
          .json<{ gateways: { status: { steps?: { busy: string | null } } | null }[] }>(
            '/v1/grapevine/migration/status',
          )
          .catch(() => ({ gateways: [] }));
        return body.gateways.some(({ status }) => (status?.steps?.busy ?? null) !== null);
      },
      15_000,
    )
    .catch(() => testbed.log('the step was over before its coordinator could be killed'));
  testbed.log(`kill -9 of ${gateway.name}, which coordinates the step of ${prefix}`);
  await gateway.kill();
  await gateway.restart();
  await allTogether(testbed);
  await stepping;
}

/** Kills Consul's leader, and starts it again. */
export async function killLeader(testbed: Testbed): Promise<void> {
  const leader = await testbed.cluster.leader();
  testbed.log(`kill -9 of Consul's leader ${leader.name}`);
  await leader.agent.kill();
  await untilLed(testbed);
  await testbed.work(20);
  await leader.agent.restart();
  await untilLed(testbed);
  testbed.log(`${leader.name} is back`);
}

/** Stops the process of a server for a while, which leaves its connections open. */
export async function freezeServer(testbed: Testbed): Promise<void> {
  const server = testbed.rng.pick(testbed.cluster.servers);
  testbed.log(`${server.name} is stopped`);
  signal(server, 'SIGSTOP');
  await testbed.work(20);
  signal(server, 'SIGCONT');
  await untilLed(testbed);
}

/** Cuts the connections of all gateways to one server of Consul, or to all. */
export async function cutLinks(testbed: Testbed, all = testbed.rng.chance(0.5)): Promise<void> {
  const cut = all ? testbed.links : [testbed.rng.pick(testbed.links)];
  testbed.log(`links to ${cut.length} servers of Consul are cut`);
  for (const gate of cut) gate.cut();
  await testbed.work(20);
  for (const gate of cut) gate.heal();
}

/** Restores an older snapshot at Consul while clients write. Keys that the fleet decides must not change. */
export async function restoreSnapshot(testbed: Testbed): Promise<void> {
  const file = join(testbed.fleet.place, `snapshot-${Date.now()}`);
  const leader = await testbed.cluster.leader();
  await testbed.checkpoint('before the snapshot');
  await testbed.clients.pause();
  await cli(leader, 'snapshot', 'save', file);
  const snapshot = testbed.record.snapshot();
  testbed.clients.resume();
  await testbed.work(60);
  testbed.log('consul snapshot restore, with writes under way');
  testbed.record.beginRestore((key) => authorityOf(testbed.phaseOf(key)) === 'source');
  await cli(leader, 'snapshot', 'restore', file);
  await untilLed(testbed);
  await rm(file);
  testbed.record.endRestore(snapshot);
  await testbed.work(40);
}

const bulk = 300;

/** Deletes a whole directory at the source: gateways must delete nothing before an operator allows it. */
export async function deleteMuch(testbed: Testbed, rule: string): Promise<void> {
  const prefix = `${rule}mass/`;
  const leader = await testbed.cluster.leader();
  for (let i = 0; i < bulk; i += 60) {
    const ops = Array.from({ length: 60 }, (_, n) => ({
      KV: { Verb: 'set', Key: `${prefix}${String(i + n).padStart(4, '0')}`, Value: 'eA==' },
    }));
    await leader.client.json('/v1/txn', ops);
  }
  await copied(testbed, prefix, bulk);
  testbed.log(`${bulk} keys are deleted at the source`);
  await leader.client.ask('DELETE', `/v1/kv/${prefix}?recurse`);
  await testbed.until('the breaker asks', async () => (await breakerQuestions(testbed)).length > 0);
  testbed.log(`it asks: ${(await breakerQuestions(testbed)).join('; ')}`);
  await testbed.work(30);
  const left = await leftHere(testbed, prefix);
  if (left.some((count) => count !== bulk)) {
    testbed.problems.push(
      `mass delete: of ${bulk} keys gateways have ${left.join(', ')} before it was allowed`,
    );
  }
  await testbed.until('the breaker is answered', async () => {
    const { code, text } = await testbed.migrate('breaker', rule, 'allow');
    if (code !== 0) throw new Error(text);
    return true;
  });
  await copied(testbed, prefix, 0);
  testbed.log('it was allowed');
}

/** How many keys each gateway has below a prefix. Where Consul answers reads, `migrate verify` tells it for all of them. */
async function leftHere(testbed: Testbed, prefix: string): Promise<readonly number[]> {
  if (testbed.phaseOf(prefix) === 'local-reads') {
    return Promise.all(testbed.aliveGateways.map(async (gateway) => (await gateway.keys(prefix)).size));
  }
  const { text } = await testbed.migrate('verify', prefix, '-json');
  const { equal, extra } = JSON.parse(text) as { equal: number; extra: number };
  return [equal + extra];
}

async function copied(testbed: Testbed, prefix: string, count: number): Promise<void> {
  await testbed.until(`gateways have ${count} keys of ${prefix}`, async () => {
    const left = await leftHere(testbed, prefix);
    if (left.every((each) => each === count)) return true;
    throw new Error(left.join(', '));
  });
}

async function breakerQuestions(testbed: Testbed): Promise<readonly string[]> {
  const { gateways } = await testbed.status();
  return gateways.flatMap(({ status }) =>
    (status?.rules ?? []).flatMap(({ tail }) => (typeof tail?.breaker === 'string' ? [tail.breaker] : [])),
  );
}

async function cli(server: SourceServer, ...args: readonly string[]): Promise<void> {
  const { code, stdout, stderr } = await server.cli(...args);
  if (code !== 0) throw new Error(`consul ${args.join(' ')}: ${stdout}${stderr}`);
}

/** Resolves once every server that runs answers consistent reads. */
async function untilLed(testbed: Testbed): Promise<void> {
  await testbed.until('Consul has a leader', async () => {
    const up = testbed.cluster.servers.filter(isUp);
    const answers = await Promise.all(
      up.map(({ client }) => client.get('/v1/kv/none?consistent', AbortSignal.timeout(2000))),
    );
    return answers.every(({ status }) => status === 404);
  });
}

async function allTogether(testbed: Testbed): Promise<void> {
  await testbed.fleet.untilTogether();
  await testbed.until('there is a copier', async () => (await testbed.status()).runner !== null);
}
