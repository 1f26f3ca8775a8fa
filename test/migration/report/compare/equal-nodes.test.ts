import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { someAtOnce } from '../../../../migration/ports/some-at-once.ts';
import { Sweep } from '../../../../migration/report/compare/sweep.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../../support/real-consul.ts';
import { ask, jumpingClock, readerOf } from '../../support.ts';

jest.setTimeout(120_000);

const host = (n: number) => ({ Node: `host-${n}`, Address: '192.0.2.1' });
const check = { CheckID: 'c', Name: 'c', Status: 'passing' };

describeRealConsul('a comparison of 220 hosts', () => {
  let sides: readonly [RealConsul, RealConsul];
  beforeAll(async () => void (sides = await Promise.all([startRealConsul(), startRealConsul()])));
  afterAll(() => Promise.all(sides.map((side) => side.stop())));

  test('counts every entry, finds each kind of difference, and reads only the hosts that differ', async () => {
    const send = ({ url }: RealConsul, verb: string, body: object): Promise<string> =>
      ask(url, `/v1/catalog/${verb}`, 'PUT', JSON.stringify(body));
    // The last 20 hosts have no instance.
    const hosts = Array.from({ length: 220 }, (_, n) => ({
      ...host(n),
      Check: check,
      ...(n < 200 && { Service: { ID: 'id', Service: `Web-${n % 5}` } }),
    }));
    for (const side of sides) await someAtOnce(hosts, (body) => send(side, 'register', body), 32);
    const changes = [
      ['register', { ...host(0), Address: '192.0.2.2' }],
      ['register', { ...host(1), Service: { ID: 'id', Service: 'Web-1', Port: 80 } }],
      ['register', { ...host(2), Service: { ID: 'id', Service: 'Web-3' } }],
      ['register', { ...host(3), Service: { Service: 'only-here' } }],
      ['register', { ...host(4), Check: { ...check, Status: 'critical' } }],
      ['deregister', { ...host(5), ServiceID: 'id' }],
      ['deregister', { ...host(210), CheckID: 'c' }],
      ['register', { ...host(211), Check: { ...check, CheckID: 'only-here' } }],
    ] as const;
    for (const [verb, body] of changes) await send(sides[1], verb, body);

    const [source, target] = [readerOf(sides[0].url), readerOf(sides[1].url)];
    const read = jest.spyOn(source, 'node');
    const { tally } = await new Sweep({
      source,
      target,
      // The target's server is left out by itself.
      targetNode: (await source.self()).nodeName,
      prefixes: [],
      kv: false,
      catalog: true,
      recheckDelaysMs: [],
      reveal: false,
      clock: jumpingClock(),
    }).run();
    expect(tally.total()).toMatchObject({ compared: 642, matched: 634, persistent: changes.length });
    const readHosts = read.mock.calls.map(([name]) => name).filter((name) => name.startsWith('host-'));
    expect(new Set(readHosts)).toEqual(new Set(changes.map(([, { Node }]) => Node)));
  });
});
