import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { unknownField } from '../../compat/wire/body-shape.ts';
import { phases } from '../../src/state/migration/phases.ts';
import { FakeServer } from '../migration/fake-consul/server.ts';
import { MigratingGateway } from '../migration/migrating-gateway.ts';
import type { AgentProcess } from '../support/agent-process.ts';
import { startGateway } from '../support/gateway-process.ts';
import { startLightAgent } from '../support/light-agent-process.ts';
import { FakePhases, ruleOf } from '../support/live-gateway.ts';
import { aclConfig, formsByRequest, probe, readUnknownFields, send, type Level } from './unknown-fields.ts';

const { tried, levels } = readUnknownFields();
const nameOf = ({ request, path }: Level): string => `${request} ${path.join('.')}`;

/** Returns the levels at which an agent's answers are not the recorded ones. */
async function differences(url: string, asked: readonly Level[]): Promise<readonly string[]> {
  const found: string[] = [];
  for (const level of asked) {
    const { request, path, misspelt, namespace, known = [] } = level;
    const upperCase = known.map((name) => name.toUpperCase());
    const answers = await Promise.all(
      [['Misspelt'], ['Namespace'], upperCase].map((names) => send(url, request, probe(path, names))),
    );
    const expected = [misspelt, namespace, misspelt.replace('Misspelt', 'Last')];
    if (answers.join() !== expected.join()) found.push(`${nameOf(level)}: ${answers.join(', ')}`);
  }
  return found;
}

test('every request with a body was recorded', () => {
  expect(new Set(levels.map(({ request }) => request))).toEqual(new Set(formsByRequest.keys()));
});

test('a gateway knows no other fields than Consul 1.21.4, apart from those of other versions', () => {
  const further = levels.flatMap(({ request, path, known }) => {
    const shape = formsByRequest.get(request)?.shape;
    if (known === undefined || shape === undefined) return [];
    return tried.filter(
      (name) => !known.includes(name) && unknownField(probe(path, [name]), shape) === 'Last',
    );
  });
  expect(new Set(further)).toEqual(
    new Set(['ports', 'ai', 'localserviceports', 'destinationport', 'name', 'rules', 'tokennameformat']),
  );
});

describe('with ACLs', () => {
  let gateway: AgentProcess;
  let light: AgentProcess;
  beforeAll(async () => {
    gateway = await startGateway({ config: aclConfig });
    light = await startLightAgent([gateway.url], { config: aclConfig });
  }, 90_000);
  afterAll(() => light.stop().then(() => gateway.stop()), 90_000);

  test('a gateway answers to known and unknown fields as Consul does, at every level', async () => {
    expect(await differences(gateway.url, levels)).toEqual([]);
  }, 60_000);

  test('so does a light agent', async () => {
    expect(await differences(light.url, levels)).toEqual([]);
  }, 60_000);

  test.each([
    ['PUT /v1/grapevine/zones/delegate', { Prefix: '', Gateway: 'a', External: true }, 'External'],
    ['PUT /v1/grapevine/zones/takeover', { Prefix: '', Reason: 'a', External: true }, 'External'],
    ['PUT /v1/grapevine/zones/conflicts/drop', { All: true, Prefix: 'tmp/' }, 'Prefix'],
    ['PUT /v1/grapevine/zones/conflicts/replay', { All: true, ID: ['1'] }, 'ID'],
    ['PUT /v1/grapevine/groups/create', { Server: ['a'] }, 'Server'],
    ['PUT /v1/grapevine/groups/dissolve', { Name: 'a', Gateway: 'b', DryRun: true }, 'DryRun'],
    ['PUT /v1/grapevine/sharing/share', { Keys: ['app/'], Stopp: true }, 'Stopp'],
    ['PUT /v1/grapevine/sharing/follow', { Home: 'dc2', Prune: true, dry_run: true }, 'dry_run'],
    ['PUT /v1/grapevine/acl/take-over', { First: true, dry_run: true }, 'dry_run'],
    [
      'POST /v1/grapevine/mirror/apply',
      { Records: [{ Kind: 'kv', Key: 'a', Stamp: 9, Val: 'eA==' }] },
      'Val',
    ],
  ])('%s refuses an unknown field', async (request, body, name) => {
    expect(await send(gateway.url, request, body)).toBe(
      `400 Request decode failed: json: unknown field "${name}"`,
    );
  });

  test.each([
    ['txn', '[{"KV":{"Key":"tmp/"},"KV":{"Verb":"delete-tree"}}]', 'KV'],
    ['txn', '[{"KV":{"Key":"tmp/"},"kv" : {"Verb":"delete-tree"}}]', 'kv'],
    ['txn', '[{"KV":{"Verb":"delete-tree","Key":"tmp/","K\\u0065y":null}}]', 'Key'],
    ['txn', '[{"KV":{"Verb":"delete-tree","Key":"","key":"","Key":"tmp/"}}]', 'Key'],
    ['catalog/deregister', '{"Node":"kept","ServiceID":"web","ServiceID":null}', 'ServiceID'],
  ])('%s refuses %s, where Consul would keep the earlier value', async (route, body, name) => {
    await send(gateway.url, 'PUT /v1/kv/kept', 1);
    await send(gateway.url, 'PUT /v1/catalog/register', { Node: 'kept', Address: '10.0.0.1' });
    const answer = await fetch(`${gateway.url}/v1/${route}`, { method: 'PUT', body });
    expect(`${answer.status} ${await answer.text()}`).toMatch(new RegExp(`^400 .*"${name}" is repeated`));
    expect(await (await fetch(`${gateway.url}/v1/kv/kept?raw`)).text()).toBe('1');
    expect(await (await fetch(`${gateway.url}/v1/catalog/node/kept`)).json()).not.toBeNull();
  });

  test('a transaction may repeat a string, and have text after its end', async () => {
    const set = '{"KV":{"Verb":"set","Key":"first","Key":"last"}}';
    const body = ` [${set},${set}] {"a":{},"a":{},"\\x":`;
    expect((await fetch(`${gateway.url}/v1/txn`, { method: 'PUT', body })).status).toBe(200);
    expect((await fetch(`${gateway.url}/v1/kv/last`)).status).toBe(200);
  });

  test("the deregistration of a peer's node does not remove the node of this datacenter with its name", async () => {
    await send(gateway.url, 'PUT /v1/catalog/register', { Node: 'db', Address: '10.0.0.1' });
    const answer = await send(gateway.url, 'PUT /v1/catalog/deregister', { Node: 'db', PeerName: 'other' });
    expect(answer).toMatch(/^400 .*PeerName needs cluster peering/);
    expect(await (await fetch(`${gateway.url}/v1/catalog/node/db`)).json()).toMatchObject({
      Node: { Node: 'db' },
    });
  });
});

test.each(phases)(
  'in the phase %s, a request with an unknown field is refused and does not reach Consul',
  async (phase) => {
    const source = await new FakeServer().open();
    const rules = new FakePhases(ruleOf('kv', '', phase), ruleOf('catalog', '', phase));
    const migrating = await new MigratingGateway(source.address, rules).open();
    try {
      const migrated = levels.filter(
        ({ request, path }) => /txn|catalog|query/.test(request) && path.length <= 2,
      );
      expect(await differences(`http://127.0.0.1:${migrating.http.port}`, migrated)).toEqual([]);
      expect(source.seen.filter(({ method }) => method !== 'GET')).toEqual([]);
    } finally {
      await migrating.close();
      await source.close();
    }
  },
);
