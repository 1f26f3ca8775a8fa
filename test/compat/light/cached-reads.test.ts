import { beforeEach, expect, test } from '@jest/globals';
import type { GatewayClient } from '../../../compat/host/gateway-client.ts';
import { GatewayProxy } from '../../../compat/host/gateway-proxy.ts';
import type { ProxiedReply } from '../../../compat/http/interceptor.ts';
import type { GatewayLink } from '../../../compat/light/gateway-link.ts';
import { must } from '../../../src/kernel/assert.ts';
import { apiRequest } from '../../support/state.ts';

type Respond = (status: number, body: string, index?: number) => void;

/** The requests that are open at the gateway, the oldest first. */
let open: Set<Respond>;
let proxy: GatewayProxy;

function forward(): object {
  let resolve: (result: object) => void;
  const sent = new Promise<object>((given) => (resolve = given));
  const respond: Respond = (status, body, index = 1) => {
    open.delete(respond);
    const headers = ['X-Cache', 'MISS', 'X-Consul-Index', `${index}`, 'Content-Length', `${body.length}`];
    resolve({ kind: 'response', reply: { status, headers, body: Buffer.from(body) } });
  };
  open.add(respond);
  const cancel = (): void => {
    open.delete(respond);
    resolve({ kind: 'failed', unsent: false, why: 'cancelled' });
  };
  return { sent, cancel };
}

beforeEach(async () => {
  open = new Set();
  proxy = new GatewayProxy({
    client: { forward } as unknown as GatewayClient,
    link: { isAttached: true, gateway: 'g1', beat: () => undefined } as unknown as GatewayLink,
    nodeName: 'host',
    settings: { translateWanAddrs: false, kvValueBytesMax: 1, txnBytesMax: 1, discoveryStaleMsMax: 0 },
    usesCache: true,
    responseHeaders: {},
  });
  await begin()(200, 'first');
});

const textOf = ({ body }: ProxiedReply): string => Buffer.from(body as Uint8Array).toString();
const read = (query = ''): Promise<string> =>
  proxy.pass(apiRequest('GET', `/v1/health/service/web?cached${query}`)).reply.then(textOf);

/** Begins a read. The result lets the gateway respond, and returns what the client gets. */
function begin(query = ''): (...response: Parameters<Respond>) => Promise<string> {
  const text = read(query);
  const respond = must([...open].at(-1));
  return (...response) => {
    respond(...response);
    return text;
  };
}

test('impatient reads leave one request at a slow gateway, whose response refreshes the cache', async () => {
  const reads = (): Promise<readonly string[]> => Promise.all(Array.from({ length: 20 }, () => read()));
  expect(new Set([...(await reads()), ...(await reads())])).toEqual(new Set(['first']));
  expect(open.size).toBe(1);
  for (const respond of open) respond(200, 'second');
  await new Promise(setImmediate);
  expect(await begin()(500, 'failure')).toBe('second');
});

test('a late response does not replace that of a later request', async () => {
  const late = begin();
  await begin()(200, 'newer', 3);
  await late(200, 'older', 2);
  expect(await begin()(500, 'failure')).toBe('newer');
});

test('the result of a blocking query replaces that of a read which began after it', async () => {
  const blocking = begin('&index=1');
  await begin()(200, 'first');
  await blocking(200, 'changed', 2);
  expect(await begin()(500, 'failure')).toBe('changed');
});

test.each([
  [403, 'ACL not found'],
  [500, 'No cluster leader: the permissions of this token are not known (… within 2s (acl.max_stale))'],
])('the denial %d %s empties the entry, and a late response does not fill it', async (status, text) => {
  const late = begin();
  expect(await begin()(status, text)).toBe(text);
  await late(200, 'older', 2);
  expect(await begin()(500, 'failure')).toBe('failure');
});
