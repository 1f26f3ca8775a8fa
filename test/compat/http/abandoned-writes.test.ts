import { once } from 'node:events';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { afterEach, expect, test } from '@jest/globals';
import type { DispatcherOptions } from '../../../compat/http/dispatcher-options.ts';
import { routeTable } from '../../../compat/routes/table.ts';
import type { AuthoredCommand } from '../../../src/state/command.ts';
import { abandoned } from '../../../src/state/refusal.ts';
import { HttpFixture } from './http-fixture.ts';

let gateway: HttpFixture;
afterEach(() => gateway.close());

/** Sends a request, and ends the client's side of the connection. Resolves to all that comes back. */
async function sendAndEnd(dispatcher: Partial<DispatcherOptions>, line: string, body = ''): Promise<string> {
  gateway = await new HttpFixture({ routes: routeTable, dispatcher }).open();
  const socket = connect(gateway.port, '127.0.0.1');
  await once(socket, 'connect');
  socket.end(`${line} HTTP/1.1\r\nHost: a\r\nContent-Length: ${body.length}\r\n\r\n${body}`);
  return text(socket);
}

test.each([
  ['PUT /v1/kv/a', '', true],
  ['DELETE /v1/kv/a?recurse', '', true],
  ['PUT /v1/txn', '[{"KV":{"Verb":"set","Key":"a"}}]', true],
  ['PUT /v1/catalog/register', '{"Node":"n","Address":"10.0.0.1"}', true],
  ['PUT /v1/catalog/deregister', '{"Node":"n"}', true],
  ['PUT /v1/session/destroy/00000000-0000-4000-8000-000000000001', '', undefined],
])(
  '%s %s that waits after its client has ended the connection is abandoned: %s',
  async (line, body, expected) => {
    const seen: (boolean | undefined)[] = [];
    const propose: DispatcherOptions['propose'] = (command: AuthoredCommand, done) =>
      void setTimeout(() => {
        seen.push(command.isAbandoned?.());
        done(abandoned);
      }, 600);
    expect(await sendAndEnd({ propose }, line, body)).toContain('HTTP/1.1 500');
    expect(seen).toEqual([expected]);
  },
);

test('a write that need not wait is carried out for a client that has ended its side', async () => {
  expect(await sendAndEnd({}, 'PUT /v1/kv/a', 'x')).toMatch(/^HTTP\/1.1 200.*true\s*$/s);
});

test('a write that was forwarded, as a light agent does, is cancelled', async () => {
  const { promise: reply, resolve } = Promise.withResolvers<{ status: number; headers: []; body: Buffer }>();
  const cancel = (): void => resolve({ status: 500, headers: [], body: Buffer.from('cancelled') });
  const interceptor = {
    isIdle: false,
    responses: () => undefined,
    intercept: () => ({ kind: 'proxied', reply, cancel }) as const,
  } as const;
  expect(await sendAndEnd({ interceptor }, 'PUT /v1/kv/a', 'x')).toContain('cancelled');
});
