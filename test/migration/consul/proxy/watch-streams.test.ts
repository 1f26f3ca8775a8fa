import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createSecureServer } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { expect, test } from '@jest/globals';
import { WatchStreams } from '../../../../migration/consul/proxy/watch-streams.ts';
import { systemClock } from '../../../../src/io/host/clock.ts';
import { TestAuthority } from '../../../support/certificates.ts';
import { until } from '../../../support/until.ts';

test('a watch that is open at a GOAWAY gets its response, also after the time limit of the pings', async () => {
  const authority = new TestAuthority();
  const { certFile, keyFile } = authority.issue('consul');
  const settings = { maxConcurrentStreams: 250, maxFrameSize: 1 << 20 };
  const server = createSecureServer(
    { cert: readFileSync(certFile), key: readFileSync(keyFile), settings },
    (request, response) => {
      request.stream.session?.goaway();
      setTimeout(() => response.end(), 8000);
    },
  ).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const streams = new WatchStreams({
    clock: systemClock,
    host: '127.0.0.1',
    port: (server.address() as AddressInfo).port,
    tls: () => ({ ca: readFileSync(authority.caFile) }),
    connectionsMax: 2,
    waitsForCrowd: false,
    mayBeConsul: () => Promise.resolve(true),
  });
  try {
    await until(() => streams.isDirect());
    const response = await streams.send(
      { path: '/', headers: {}, limitMs: 60_000 },
      new AbortController().signal,
    );
    expect(response?.headers[':status']).toBe(200);
  } finally {
    streams.reset();
    server.close();
    authority.remove();
  }
});
