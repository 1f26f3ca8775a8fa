import { afterEach, beforeEach, expect, test } from '@jest/globals';
import type { Phase } from '../../../src/state/migration/phases.ts';
import { FakePhases, ruleOf } from '../../support/live-gateway.ts';
import { describeRealConsul, type RealConsul, startRealConsul } from '../../support/real-consul.ts';
import { MigratingGateway } from '../migrating-gateway.ts';

interface Definition {
  readonly ID: string;
  readonly Name: string;
  readonly Service: { readonly Service: string };
}

describeRealConsul('prepared queries of a gateway that migrates from a real Consul', () => {
  let consul: RealConsul;
  let migrating: MigratingGateway;
  const phases = new FakePhases(ruleOf('catalog', '', 'passthrough'));

  beforeEach(async () => {
    phases.set(ruleOf('catalog', '', 'passthrough'));
    consul = await startRealConsul();
    migrating = await new MigratingGateway(consul.url, phases).open();
  }, 90_000);
  afterEach(async () => {
    await migrating?.close();
    await consul?.stop();
  });

  const phase = (name: Phase): void => phases.set(ruleOf('catalog', '', name));
  const order = async (method: string, path: string, body?: object): Promise<string> => {
    const init = { method, ...(body === undefined ? {} : { body: JSON.stringify(body) }) };
    const { status, text } = await migrating.http.request(path, init);
    expect([method, path, status, text]).toEqual([method, path, 200, text]);
    return text;
  };
  const create = async (name: string): Promise<string> => {
    const text = await order('POST', '/v1/query', { Name: name, Service: { Service: 'web' } });
    return (JSON.parse(text) as Definition).ID;
  };
  const shown = (queries: readonly Definition[]): readonly string[] =>
    queries.map(({ ID, Name, Service }) => `${ID} ${Name} ${Service.Service}`).toSorted();
  const atSource = async (): Promise<readonly string[]> =>
    shown((await (await fetch(`${consul.url}/v1/query?consistent`)).json()) as Definition[]);
  const here = async (): Promise<readonly string[]> => {
    const before = phases.catalog;
    phase('final');
    const found = JSON.parse(await order('GET', '/v1/query')) as Definition[];
    phases.set(before ?? ruleOf('catalog', '', 'passthrough'));
    return shown(found);
  };

  test('are taken over where a stored cutover has left them at Consul', async () => {
    const left = await create('left');
    phase('cutover');
    expect(JSON.parse(await order('GET', `/v1/query/${left}`))).toMatchObject([{ Name: 'left' }]);
    expect(await here()).toEqual([]);
    const made = await create('made');
    const both = [`${left} left web`, `${made} made web`].toSorted();
    expect([await here(), await atSource()]).toEqual([both, both]);
  });

  test('are Consul’s until its rule says otherwise, and keep their ids over all phases', async () => {
    const first = await create('first');
    expect([await here(), await atSource()]).toEqual([[], [`${first} first web`]]);
    expect(JSON.parse(await order('GET', '/v1/query/first/execute'))).toMatchObject({ Service: 'web' });

    phase('dual');
    const second = await create('second');
    expect(await here()).toEqual([`${second} second web`]);
    await order('PUT', `/v1/query/${second}`, { Name: 'second', Service: { Service: 'db' } });
    expect(await here()).toEqual([`${second} second db`]);
    await order('DELETE', `/v1/query/${first}`);
    expect([await here(), await atSource()]).toEqual([[`${second} second db`], [`${second} second db`]]);

    phase('local-reads');
    expect(JSON.parse(await order('GET', '/v1/query/second/explain'))).toMatchObject({
      Query: { ID: second },
    });
    await order('DELETE', `/v1/query/${second}`);
    expect([await here(), await atSource()]).toEqual([[], []]);

    phase('cutover');
    const third = await create('third');
    expect([await here(), await atSource()]).toEqual([[`${third} third web`], [`${third} third web`]]);
    const bad = { method: 'POST', body: JSON.stringify({ Name: 'third', Service: { Service: 'web' } }) };
    expect(await migrating.http.request('/v1/query', bad)).toMatchObject({ status: 500 });
    await consul.stop();
    const alone = await create('alone');
    expect(await here()).toEqual([`${third} third web`, `${alone} alone web`].toSorted());
  }, 60_000);
});
