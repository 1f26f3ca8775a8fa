import { once } from 'node:events';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { createSecureServer, type Http2SecureServer } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { TestAuthority } from '../support/certificates.ts';
import { startGateway, type GatewayProcess } from '../support/gateway-process.ts';

let authority: TestAuthority;
let server: Http2SecureServer;
let gateway: GatewayProcess;
let files: string;

beforeAll(async () => {
  authority = new TestAuthority();
  const { certFile, keyFile } = authority.issue('both');
  const [ca, cert, key] = [authority.caFile, certFile, keyFile].map((file) => readFileSync(file));
  // It serves only clients with a certificate: HTTP/1.1, HTTP/2, and gRPC's health check.
  server = createSecureServer({ ca, cert, key, requestCert: true, allowHTTP1: true }, (request, response) => {
    if (request.method === 'GET') return void response.end('ok');
    response.setHeader('content-type', 'application/grpc');
    response.addTrailers({ 'grpc-status': '0' });
    const serving = Buffer.from([0, 0, 0, 0, 2, 8, 1]);
    request.resume().on('end', () => response.end(serving));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  files = join(authority.directory, 'conf.d');
  mkdirSync(files);
  gateway = await startGateway({
    args: [`-config-dir=${files}`],
    config: {
      auto_reload_config: true,
      telemetry: { prometheus_retention_time: '1h' },
      enable_agent_tls_for_checks: true,
      tls: {
        defaults: { ca_file: authority.caFile },
        internal_rpc: { cert_file: certFile, key_file: keyFile },
      },
    },
  });
});

afterAll(async () => {
  await gateway.stop();
  server.close();
  authority.remove();
});

/** Reads until it gets what is expected, or gives up. Returns the last value. */
async function settled<T>(read: () => Promise<T> | T, expected: T): Promise<T> {
  const late = AbortSignal.timeout(20_000);
  let seen = await read();
  for (; JSON.stringify(seen) !== JSON.stringify(expected) && !late.aborted; seen = await read())
    await delay(100);
  return seen;
}

test("checks in a new file are loaded without a signal, trust the agent's CA and show its certificate", async () => {
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const probes = [
    { name: 'grpc', grpc: address, grpc_use_tls: true, tls_server_name: 'localhost' },
    { name: 'h2ping', h2ping: address },
    { name: 'http', http: `https://${address}/` },
    { name: 'tcp', tcp: address, tcp_use_tls: true },
  ];
  writeFileSync(
    join(files, 'checks.json'),
    JSON.stringify({ checks: probes.map((each) => ({ ...each, interval: '1s' })) }),
  );
  const results = async (): Promise<readonly string[]> => {
    const checks = (await (await fetch(`${gateway.url}/v1/agent/checks`)).json()) as Record<
      string,
      { Status: string; Output: string }
    >;
    return Object.values(checks).map(({ Status, Output }) => (Status === 'passing' ? Status : Output));
  };
  const passing = probes.map(() => 'passing');
  expect(await settled(results, passing)).toEqual(passing);
});

test('a broken file is logged and changes nothing; once it is fixed, its request limits apply', async () => {
  const write = async (): Promise<number> =>
    (await fetch(`${gateway.url}/v1/kv/a`, { method: 'PUT' })).status;
  const file = join(files, 'limits.hcl');
  writeFileSync(file, 'limits { request_limits { mode = "strict" write_rate = 0 } }');
  expect(await settled(() => gateway.output().includes('invalid mode'), true)).toBe(true);
  expect(await write()).toBe(200);
  writeFileSync(file, 'limits { request_limits { mode = "enforcing" write_rate = 0 } }');
  expect(await settled(write, 503)).toBe(503);
  expect((await fetch(`${gateway.url}/v1/kv/a`)).status).toBe(200);
  const metrics = await (await fetch(`${gateway.url}/v1/agent/metrics?format=prometheus`)).text();
  expect(metrics).toContain('consul_rpc_rate_limit_exceeded{limit_type="global/write",mode="enforcing"} 1');
});
