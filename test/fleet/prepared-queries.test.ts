import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { ask } from '../compat/dns/dns-client.ts';
import { type FleetLinks, openFleetLinks } from '../support/fleet-links.ts';
import { type FleetGateway, FleetProcess, newKey } from '../support/fleet-process.ts';

// Clients of one datacenter ask for a service by the name of a prepared query, while others of three datacenters fail.

const testMsMax = 120_000;
/** One-way delays from the first datacenter: the second is nearer than the third. */
const delaysMs: Readonly<Record<string, number>> = { a: 0, b: 10, c: 40 };
const places = ['a1', 'a2', 'b1', 'c1'].map((name) => ({ name, region: name.charAt(0) }));

/** How long a client would wait for a silent datacenter that held up the others. */
const silentMsMax = 4000;

let links: FleetLinks;
let fleets: readonly FleetProcess[] = [];
const gateway = (name: string): FleetGateway =>
  fleets.flatMap(({ gateways }) => gateways).find((each) => each.name === name) as FleetGateway;

beforeAll(async () => {
  links = await openFleetLinks(places, {
    delayMs: (from, to) => Math.abs((delaysMs[from] ?? 0) - (delaysMs[to] ?? 0)),
  });
  const encrypt = newKey();
  const start = (namePrefix: string, ...regions: readonly string[]): Promise<FleetProcess> =>
    FleetProcess.start({
      detectsFailures: true,
      regions,
      namePrefix,
      datacenter: `dc-${namePrefix}`,
      encrypt,
      links,
    });
  fleets = await Promise.all([start('a', 'a', 'a'), start('b', 'b'), start('c', 'c')]);
  const [fleet] = fleets;
  for (const other of ['b1', 'c1']) {
    const place = fleets.find(({ gateways }) => gateways.some(({ name }) => name === other));
    await gateway('a1').cli('join', '-wan', place?.endpoint(other, 'wan') ?? '');
  }
  for (const name of ['a1', 'a2']) {
    await fleet?.until(`${name} knows all datacenters, the nearest first`, async () => {
      const known = await gateway(name).json<string[]>('/v1/catalog/datacenters');
      return known.join() === 'dc-a,dc-b,dc-c';
    });
  }
  for (const [name, Address] of Object.entries({ b1: '10.0.0.2', c1: '10.0.0.3' })) {
    const body = { Node: 'web', Address, Service: { Service: 'web', Port: 80 } };
    expect(await gateway(name).json('/v1/catalog/register', body)).toBe(true);
  }
  const query = { Name: 'web', Service: { Service: 'web', Failover: { NearestN: 2 } } };
  const created = await gateway('a2').ask('POST', '/v1/query', JSON.stringify(query));
  expect(created.status).toBe(200);
}, testMsMax);

afterAll(async () => {
  await Promise.all(fleets.map((fleet) => fleet.close()));
  await links?.close();
}, testMsMax);

interface Answered {
  readonly address: string;
  readonly tookMs: number;
}

/** Asks both gateways of the first datacenter by DNS until `work` is done and every answer is `address`. */
async function clientsDuring(
  address: string,
  work: () => Promise<void> | void,
): Promise<readonly Answered[]> {
  const answers: Answered[] = [];
  let isDone = false;
  const client = async (name: string): Promise<void> => {
    for (let last = ''; !isDone || last !== address;) {
      const startMs = performance.now();
      const { packet } = await ask({
        name: 'web.query.consul',
        type: 'A',
        port: gateway(name).agent.ports.dns,
      });
      const [record] = packet.answers ?? [];
      last = record !== undefined && 'data' in record ? String(record.data) : packet.rcode;
      answers.push({ address: last, tookMs: performance.now() - startMs });
      await delay(20);
    }
  };
  const clients = Promise.all([client('a1'), client('a2')]);
  await delay(200);
  await work();
  await delay(500);
  isDone = true;
  await clients;
  return answers;
}

function report(what: string, answers: readonly Answered[]): number {
  const times = answers.map(({ tookMs }) => tookMs).toSorted((a, b) => a - b);
  const at = (share: number): number => Math.round(times[Math.floor(share * (times.length - 1))] ?? 0);
  console.log(`${what}: ${times.length} answers, p50 ${at(0.5)} ms, p99 ${at(0.99)} ms, longest ${at(1)} ms`);
  return at(1);
}

/** Answers that lead neither to the nearest datacenter nor to the next one. On a busy machine either may be the first to answer. */
const strayed = (answers: readonly Answered[]): readonly string[] =>
  answers.map(({ address }) => address).filter((address) => !['10.0.0.2', '10.0.0.3'].includes(address));

test(
  'while the nearest datacenter is killed, cut off and comes back, every question is answered from the next one',
  async () => {
    const calm = await clientsDuring('10.0.0.2', () => {});
    expect(strayed(calm)).toEqual([]);
    report('all datacenters live', calm);

    const killed = await clientsDuring('10.0.0.3', () => gateway('b1').kill());
    expect(strayed(killed)).toEqual([]);
    expect(report('the nearest one is killed', killed)).toBeLessThan(silentMsMax);

    const back = await clientsDuring('10.0.0.2', () => gateway('b1').restart({ retryJoin: false }));
    expect(strayed(back)).toEqual([]);
    report('it comes back', back);

    const cut = await clientsDuring('10.0.0.3', () => links.cutOff(['b1']));
    expect(strayed(cut)).toEqual([]);
    expect(report('it is cut off', cut)).toBeLessThan(silentMsMax);
    links.healAll();
  },
  testMsMax,
);

test(
  'an instance in the own datacenter comes before all others',
  async () => {
    const body = { Node: 'web', Address: '10.0.0.1', Service: { Service: 'web', Port: 80 } };
    const own = await clientsDuring('10.0.0.1', async () => {
      expect(await gateway('a1').json('/v1/catalog/register', body)).toBe(true);
    });
    expect(own.at(-1)?.address).toBe('10.0.0.1');
  },
  testMsMax,
);
