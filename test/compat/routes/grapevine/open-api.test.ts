import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { Ajv2020 } from 'ajv/dist/2020.js';
import type { AgentProcess } from '../../../support/agent-process.ts';
import { startGateway } from '../../../support/gateway-process.ts';

interface Operation {
  readonly operationId: string;
  readonly responses: Readonly<
    Record<string, { readonly content: Readonly<Record<string, { readonly schema?: object }>> }>
  >;
}

interface Description {
  readonly paths: Readonly<Record<string, { readonly get?: Operation }>>;
  readonly components: object;
}

let gateway: AgentProcess;
let description: Description;

const put = async (path: string, body: object | string): Promise<unknown> => {
  const text = typeof body === 'string' ? body : JSON.stringify(body);
  const answer = await fetch(`${gateway.url}${path}`, { method: 'PUT', body: text });
  expect(answer.status).toBe(200);
  return answer.json().catch(() => undefined);
};

beforeAll(async () => {
  gateway = await startGateway({ config: { node_name: 'one' } });
  await put('/v1/kv/a', 'b');
  await put('/v1/agent/service/register', { Name: 'web', Port: 80, Tags: ['v1'], Check: { TTL: '30s' } });
  await put('/v1/session/create', { Name: 'lock' });
  await put('/v1/event/fire/deploy', 'payload');
  description = (await (await fetch(`${gateway.url}/v1/grapevine/openapi`)).json()) as Description;
});

afterAll(() => gateway.stop());

/** What stands in a path for something that exists. */
const existing: Readonly<Record<string, string>> = {
  '/v1/kv/{key}': '/v1/kv/a',
  '/v1/catalog/service/{name}': '/v1/catalog/service/web',
  '/v1/health/service/{name}': '/v1/health/service/web',
  '/v1/health/checks/{name}': '/v1/health/checks/web',
  '/v1/health/state/{name}': '/v1/health/state/any',
  '/v1/health/node/{name}': '/v1/health/node/one',
  '/v1/session/node/{name}': '/v1/session/node/one',
};

/** It does not end. */
const endless = '/v1/agent/monitor';

test('every GET answers as it is described', async () => {
  const ajv = new Ajv2020({ strict: false });
  ajv.addSchema({ $id: 'api', ...description });
  const problems: string[] = [];
  let checked = 0;
  for (const [path, { get }] of Object.entries(description.paths)) {
    if (get === undefined || path === endless) continue;
    const asked = existing[path] ?? path.replace(/\{\w+\}/, 'missing');
    const answer = await fetch(`${gateway.url}${asked}`);
    const body = await answer.text();
    const said = (answer.status === 200 ? get.responses['200'] : get.responses['default'])?.content ?? {};
    const [type = ''] = (answer.headers.get('content-type') ?? '').split(';');
    const schema = said[type]?.schema;
    if (said[type] === undefined && body !== '') {
      problems.push(`${asked}: ${answer.status} ${type}, not ${Object.keys(said).join(' or ')}`);
    }
    if (answer.status !== 200 || schema === undefined) continue;
    checked += 1;
    const pointer = `api#/paths/${path.replaceAll('/', '~1')}/get/responses/200/content/application~1json/schema`;
    const validate = ajv.getSchema(encodeURI(pointer));
    const value: unknown = JSON.parse(body);
    if (JSON.stringify(value).length <= 2 && path !== '/v1/session/info/{name}')
      problems.push(`${asked}: empty`);
    if (validate?.(value) !== true) problems.push(`${asked}: ${ajv.errorsText(validate?.errors)}`);
  }
  expect(problems).toEqual([]);
  expect(checked).toBeGreaterThan(15);
});

test('operations have names of their own, and parameters for all that their paths leave open', () => {
  const operations = Object.values(description.paths)
    .flatMap((item) => Object.values(item) as readonly Partial<Operation>[])
    .flatMap(({ operationId }) => (operationId === undefined ? [] : [operationId]));
  expect(operations.length).toBeGreaterThan(100);
  expect(new Set(operations).size).toBe(operations.length);
  for (const [path, item] of Object.entries(description.paths)) {
    const { parameters = [] } = item as { readonly parameters?: readonly { readonly name: string }[] };
    expect(parameters.map(({ name }) => `{${name}}`)).toEqual(path.match(/\{\w+\}/g) ?? []);
  }
});
