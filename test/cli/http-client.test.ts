import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { readFileSync } from 'node:fs';
import { createServer, type Server } from 'node:http';
import { createServer as createTlsServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { findTarget, openClient } from '../../compat/client/http-client.ts';
import { Api, jsonOf } from '../../compat/client/api.ts';
import type { ClientFlags } from '../../compat/client/client-flags.ts';
import { TestAuthority } from '../support/certificates.ts';
import { describeNeeding } from '../support/tools.ts';

describe('where the client connects', () => {
  const shown = (flags: ClientFlags, env: Record<string, string> = {}): string => {
    const target = findTarget(flags, env);
    return target.ok ? target.value.shown : target.error;
  };

  test.each<readonly [claim: string, flags: ClientFlags, env: Record<string, string>, address: string]>([
    ['this machine by default', {}, {}, 'http://127.0.0.1:8500'],
    ['where Consul clients do', {}, { CONSUL_HTTP_ADDR: 'a:1' }, 'http://a:1'],
    ['an own variable wins', {}, { CONSUL_HTTP_ADDR: 'a:1', GRAPEVINE_HTTP_ADDR: 'b:2' }, 'http://b:2'],
    ['a flag wins over both', { httpAddr: 'https://c:3' }, { GRAPEVINE_HTTP_ADDR: 'b:2' }, 'https://c:3'],
    [
      'CONSUL_HTTP_SSL asks for HTTPS',
      {},
      { CONSUL_HTTP_SSL: 'true', CONSUL_HTTP_ADDR: 'a:1' },
      'https://a:1',
    ],
    ['a socket', { httpAddr: 'unix:///run/x.sock' }, {}, 'unix:///run/x.sock'],
    ['IPv6', { httpAddr: '[::1]:8500' }, {}, 'http://[::1]:8500'],
    [
      'an unknown scheme',
      { httpAddr: 'ftp://a' },
      {},
      'Unknown protocol scheme: ftp (use http, https or unix)',
    ],
    ['nonsense', { httpAddr: ':bad' }, {}, 'cannot understand the address ":bad"'],
  ])('%s', (_claim, flags, env, address) => {
    expect(shown(flags, env)).toBe(address);
  });

  test('a missing token file is said so', () => {
    const client = openClient({ tokenFile: '/nope' }, {});
    expect(client).toEqual({
      ok: false,
      error: expect.stringMatching(
        /^Error connecting to Grapevine agent: Error loading token file \/nope : open/,
      ),
    });
  });
});

describe('requests', () => {
  let server: Server;
  let directory: string;

  beforeAll(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-client-'));
    server = createServer((request, response) => {
      if (request.url === '/fail') response.writeHead(500).end('it broke\n');
      else if (request.method === 'PUT') request.pipe(response);
      else response.end(JSON.stringify(request.headers));
    });
  });

  afterAll(async () => {
    await rm(directory, { recursive: true });
  });

  async function listening<T>(where: string | 0, use: (api: Api) => Promise<T>): Promise<T> {
    server.listen(...((where === 0 ? [0, '127.0.0.1'] : [where]) as [number, string]));
    await once(server, 'listening');
    const httpAddr = where === 0 ? `127.0.0.1:${(server.address() as AddressInfo).port}` : `unix://${where}`;
    const tokenFile = join(directory, 'token');
    await writeFile(tokenFile, 'from-file\n');
    const api = new Api({ httpAddr, tokenFile }, { CONSUL_HTTP_AUTH: 'user:pass' });
    try {
      return await use(api);
    } finally {
      server.close();
      server.closeAllConnections();
      await once(server, 'close');
    }
  }

  test('carry token and login', async () => {
    expect(await listening(0, (api) => api.json('GET', '/'))).toMatchObject({
      'x-consul-token': 'from-file',
      authorization: `Basic ${btoa('user:pass')}`,
    });
  });

  test('go over a socket, and may be streams', async () => {
    const body = await listening(join(directory, 'x.sock'), async (api) => {
      const response = await api.stream('PUT', '/', { body: Readable.from(['a', 'b']) });
      return (await response.toArray()).join('');
    });
    expect(body).toBe('ab');
  });

  test('that are refused name the status and the reason', async () => {
    await expect(listening(0, (api) => api.done('GET', '/fail'))).rejects.toThrow(
      'Unexpected response code: 500 (it broke)',
    );
    await expect(listening(0, (api) => api.own('GET', '/fail'))).rejects.toThrow(/^it broke$/);
  });

  test('that reach nobody say so in the words of the consul command line, and what to do', async () => {
    const client = openClient({ httpAddr: `unix://${join(directory, 'gone.sock')}` }, {});
    const answer = client.ok ? await client.value.request('PUT', '/v1/agent/leave') : client;
    expect(answer).toEqual({
      ok: false,
      error: expect.stringMatching(
        /^Put "unix:.*gone\.sock\/v1\/agent\/leave": dial unix .*: connect: no such file or directory \(is a gateway/,
      ),
    });
  });

  describeNeeding(['openssl'], 'with TLS', () => {
    test('over HTTPS need the CA of the certificate, and say so without it', async () => {
      const authority = new TestAuthority();
      const { certFile, keyFile } = authority.issue('gateway');
      const tls = { cert: readFileSync(certFile), key: readFileSync(keyFile) };
      const secure = createTlsServer(tls, (_request, response) => response.end('here'));
      await once(secure.listen(0, '127.0.0.1'), 'listening');
      const httpAddr = `https://127.0.0.1:${(secure.address() as AddressInfo).port}`;
      const ask = async (flags: ClientFlags): Promise<string> => {
        const client = openClient({ httpAddr, ...flags }, {});
        const answer = client.ok ? await client.value.request('GET', '/') : client;
        return answer.ok ? answer.value.body.toString() : answer.error;
      };
      try {
        expect(await ask({ caFile: authority.caFile })).toBe('here');
        expect(await ask({})).toMatch(
          /x509: certificate signed by unknown authority \(name its CA with -ca-file/,
        );
      } finally {
        secure.close();
        secure.closeAllConnections();
        authority.remove();
      }
    });
  });

  test('answers that are no JSON are shown', () => {
    expect(() => jsonOf(Buffer.from('<html>'))).toThrow('the response is not JSON: "<html>"');
  });
});
