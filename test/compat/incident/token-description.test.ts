import { randomUUID } from 'node:crypto';
import { expect, test } from '@jest/globals';
import type { KeyHistoryBody } from '../../../compat/incident/bodies.ts';
import { author } from '../../../src/wire/record.ts';
import { fromBytes, struct, text, toBytes } from '../../../src/wire/schema.ts';
import { startGateway } from '../../support/gateway-process.ts';

test('the history shows the description of a deleted token, and only to a reader with acl:read', async () => {
  const root = randomUUID();
  const gateway = await startGateway({
    config: {
      acl: { enabled: true, default_policy: 'deny', tokens: { initial_management: root, default: root } },
      grapevine: { history: { enabled: true } },
    },
  });
  const ask = async <T>(token: string, method: string, path: string, body?: object): Promise<T> => {
    const headers = { 'x-consul-token': token };
    const response = await fetch(`${gateway.url}/v1/${path}`, {
      method,
      headers,
      body: body ? JSON.stringify(body) : null,
    });
    expect([path, response.status]).toEqual([path, 200]);
    return (await response.json()) as T;
  };
  try {
    const Rules = 'key_prefix "" { policy = "write" }\noperator = "read"';
    await ask(root, 'PUT', 'acl/policy', { Name: 'keys', Rules });
    const tokenFor = (Description: string): Promise<{ AccessorID: string; SecretID: string }> =>
      ask(root, 'PUT', 'acl/token', { Description, Policies: [{ Name: 'keys' }] });
    const long = 'nightly-job '.repeat(20);
    const [job, reader] = [await tokenFor(long), await tokenFor('')];
    await ask(job.SecretID, 'PUT', 'kv/pool', {});
    await ask(root, 'DELETE', `acl/token/${job.AccessorID}`);
    const authorFor = async (token: string): Promise<unknown> =>
      (await ask<KeyHistoryBody>(token, 'GET', 'grapevine/history/kv/pool')).Changes[0]?.Author;
    const known = { Token: job.AccessorID, Host: '127.0.0.1' };
    expect(await authorFor(root)).toEqual({ ...known, Description: long.slice(0, 128) });
    expect(await authorFor(reader.SecretID)).toEqual(known);
  } finally {
    await gateway.stop();
  }
});

test('the description reaches other gateways, after the other fields of the author', () => {
  const old = { token: 't', host: 'h', address: 'a' };
  const of07 = struct<typeof old>({ token: text(128), host: text(128), address: text(128) });
  const bytes = toBytes(author, { ...old, description: 'job' });
  expect(fromBytes(author, bytes, 'author')).toEqual({ ...old, description: 'job' });
  expect(fromBytes(of07, bytes, 'author')).toEqual(old);
  expect(fromBytes(author, toBytes(of07, old), 'author')).toEqual(old);
});
