import { channel } from 'node:diagnostics_channel';
import { readFileSync } from 'node:fs';
import type { ClientRequest } from 'node:http';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { SourceProxy } from '../../../../migration/consul/proxy/source-proxy.ts';
import { TestAuthority } from '../../../support/certificates.ts';
import { LiveGateway, sourceSettings } from '../../../support/live-gateway.ts';
import { type PortBlock, takePortBlock } from '../../../support/port-block.ts';
import { describeRealConsul, type RealConsul, startRealConsul } from '../../../support/real-consul.ts';

/** Blocks this thread until the server at this port has closed a connection that is still open here. False: it did not. */
function stallUntilClosedBy(port: number): boolean {
  const closeWait = new RegExp(`:${port.toString(16).padStart(4, '0')} 08 `, 'i');
  for (let n = 0; n < 240; n++) {
    if (closeWait.test(readFileSync('/proc/net/tcp', 'utf8'))) return true;
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 250);
  }
  return false;
}

describeRealConsul('a gateway that stalls for longer than Consul waits for a TLS handshake', () => {
  let authority: TestAuthority;
  let block: PortBlock;
  let consul: RealConsul;

  beforeAll(async () => {
    [authority, block] = [new TestAuthority(), await takePortBlock()];
    const { certFile, keyFile } = authority.issue('consul');
    const config = { ports: { https: block.port(0) }, cert_file: certFile, key_file: keyFile };
    consul = await startRealConsul({ config });
  });
  afterAll(async () => {
    await consul?.stop();
    await block.release();
    authority.remove();
  });

  test.each([
    ['before the handshake', 'socket'],
    ['in the middle of the handshake', 'connect'],
    ['at the end of the handshake', 'secureConnect'],
  ])('sends a write on a new connection after a stall %s, and Consul applies it once', async (_, event) => {
    let hasStalled = false;
    const stall = (): void => {
      hasStalled = stallUntilClosedBy(block.port(0));
    };
    const requests = channel('http.client.request.created');
    const onFirstRequest = (message: unknown): void => {
      requests.unsubscribe(onFirstRequest);
      (message as { request: ClientRequest }).request.once('socket', (socket) => {
        if (event === 'socket') stall();
        else socket.once(event, stall);
      });
    };
    requests.subscribe(onFirstRequest);
    const tls = { ca: readFileSync(authority.caFile, 'utf8') };
    const settings = sourceSettings(`https://127.0.0.1:${block.port(0)}`, { tls, timeoutMs: 120_000 });
    const proxy = new SourceProxy(new LiveGateway(), settings);
    const answer = await proxy.ask({ method: 'PUT', path: `/v1/kv/${event}?cas=0`, token: '', body: 'x' });
    proxy.close();
    expect(hasStalled).toBe(true);
    expect(answer.kind === 'answer' ? answer.body.toString() : answer).toBe('true');
  });
});
