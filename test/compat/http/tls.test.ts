import { once } from 'node:events';
import { copyFileSync, mkdirSync, readFileSync, symlinkSync } from 'node:fs';
import { request } from 'node:https';
import { connect } from 'node:net';
import { join } from 'node:path';
import { connect as connectTls, type PeerCertificate } from 'node:tls';
import { afterAll, afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { readTls } from '../../../compat/connections/listener-tls.ts';
import { ciphers } from '../../../compat/connections/tls-files.ts';
import { until } from '../../support/until.ts';
import type { TlsConfig } from '../../../compat/config/agent-config.ts';
import { TestAuthority, type CertificatePair } from '../../support/certificates.ts';
import { describeNeeding } from '../../support/tools.ts';
import { HttpFixture } from './http-fixture.ts';

describeNeeding(['openssl'], 'a listener with TLS', () => {
  const authority = new TestAuthority();
  const server = authority.issue('server');
  const client = authority.issue('client');
  const base: TlsConfig = {
    ...server,
    caFile: undefined,
    caPath: undefined,
    minVersion: 'TLSv1.2',
    verifyIncoming: false,
  };

  let gateway: HttpFixture;
  let refusals: string[];

  beforeEach(() => {
    refusals = [];
    const onRefusedHandshake = (reason: string): void => void refusals.push(reason);
    gateway = new HttpFixture({ server: { connectionsPerClientMax: 2, onRefusedHandshake } });
  });

  afterEach(async () => {
    await gateway.close();
  });

  afterAll(() => authority.remove());

  function ask(port: number, path: string, as?: CertificatePair): Promise<string> {
    return new Promise((resolve, reject) => {
      const asked = request({
        host: '127.0.0.1',
        port,
        path,
        agent: false,
        ciphers,
        ca: readFileSync(authority.caFile),
        ...(as === undefined ? {} : { cert: readFileSync(as.certFile), key: readFileSync(as.keyFile) }),
      });
      asked.on('error', reject);
      asked.on('response', (response) => {
        response.resume();
        response.on('end', () => resolve(String(response.statusCode)));
      });
      asked.end();
    });
  }

  function certificateOf(port: number): Promise<PeerCertificate> {
    return new Promise((resolve, reject) => {
      const socket = connectTls({ host: '127.0.0.1', port, ca: readFileSync(authority.caFile) }, () => {
        resolve(socket.getPeerCertificate());
        socket.destroy();
      });
      socket.on('error', reject);
    });
  }

  describe('HTTPS', () => {
    const listen = (config: Partial<TlsConfig> = {}, handshakeMs = 5000) =>
      gateway.server.listen(
        { kind: 'tcp', host: '127.0.0.1', port: 0 },
        readTls({ ...base, ...config }, handshakeMs),
      );

    test('HTTPS serves clients without a certificate', async () => {
      expect(await ask(await listen(), '/v1/kv/nothing')).toBe('404');
    });

    test('with verify_incoming a client needs a certificate of the CA', async () => {
      const port = await listen({ verifyIncoming: true, caFile: authority.caFile });
      await expect(ask(port, '/v1/kv/nothing')).rejects.toThrow(/alert|ECONNRESET|hang up/);
      const other = new TestAuthority();
      await expect(ask(port, '/v1/kv/nothing', other.issue('client'))).rejects.toThrow(
        /alert|ECONNRESET|hang up/,
      );
      other.remove();
      expect(await ask(port, '/v1/kv/nothing', client)).toBe('404');
    });

    test('keys of 1,024 bits are taken on both sides, as by Consul', async () => {
      const old = authority.issueRsa('old', 1024);
      const port = await listen({ ...old, caFile: authority.caFile, verifyIncoming: true });
      expect(await ask(port, '/v1/kv/nothing', old)).toBe('404');
    });

    test('a refused handshake is reported with its reason, and a probe of the port is not', async () => {
      const other = new TestAuthority();
      const port = await listen({ caFile: authority.caFile, verifyIncoming: true });
      await once(connect({ host: '127.0.0.1', port }).end().resume(), 'close');
      await expect(ask(port, '/v1/kv/nothing')).rejects.toThrow(/alert|hang up|ECONNRESET|EPIPE/);
      await until(() => refusals.length >= 1);
      await expect(ask(port, '/v1/kv/nothing', other.issue('stranger'))).rejects.toThrow(
        /alert|hang up|ECONNRESET|EPIPE/,
      );
      await until(() => refusals.length >= 2);
      other.remove();
      expect(refusals).toEqual([
        expect.stringContaining('peer did not return a certificate'),
        "the client's certificate is not accepted: UNABLE_TO_VERIFY_LEAF_SIGNATURE",
      ]);
    });

    test('a client has more connections than its limit, as it had streams at Consul, and can still write without TLS', async () => {
      const port = await listen();
      const ca = readFileSync(authority.caFile);
      const sockets = Array.from({ length: 20 }, () => connectTls({ host: '127.0.0.1', port, ca }));
      await Promise.all(sockets.map((socket) => once(socket, 'secureConnect')));
      const plain = await gateway.server.listen({ kind: 'tcp', host: '127.0.0.1', port: 0 });
      const { status } = await fetch(`http://127.0.0.1:${plain}/v1/kv/a`, { method: 'PUT' });
      for (const socket of sockets) socket.destroy();
      expect(status).toBe(200);
    });

    test('a renewed certificate is used for new connections', async () => {
      const port = await listen();
      expect((await certificateOf(port)).subject.CN).toBe('server');
      await gateway.server.renewTls(readTls({ ...base, ...client }, 5000));
      expect((await certificateOf(port)).subject.CN).toBe('client');
    });

    test('connections are not counted after their end, and those without a handshake are closed', async () => {
      const silent = connect({ host: '127.0.0.1', port: await listen({}, 50) });
      await new Promise((resolve) => {
        silent.on('close', resolve);
        silent.on('error', () => undefined);
      });
      const port = await listen();
      // These are more connections than one client may have at a time.
      for (let i = 0; i < 4; i++) {
        expect(await ask(port, '/v1/kv/nothing')).toBe('404');
        while (gateway.server.connections > 0) await new Promise((resolve) => setImmediate(resolve));
      }
    });

    test('closing the server closes HTTPS connections', async () => {
      const port = await listen();
      const socket = connectTls({ host: '127.0.0.1', port, ca: readFileSync(authority.caFile) });
      socket.on('error', () => undefined);
      await new Promise((resolve) => socket.on('secureConnect', resolve));
      const closed = new Promise((resolve) => socket.on('close', resolve));
      await gateway.server.close(0);
      await expect(closed).resolves.toBeDefined();
      while (gateway.server.connections > 0) await new Promise((resolve) => setImmediate(resolve));
    });
  });

  describe('certificates', () => {
    test('an unreadable certificate is refused with its key and file', () => {
      const missing = join(authority.directory, 'none.pem');
      expect(() => readTls({ ...base, keyFile: missing }, 1)).toThrow(
        `key_file ${JSON.stringify(missing)} cannot be read: there is no such file`,
      );
      expect(() => readTls({ ...base, caPath: missing }, 1)).toThrow('ca_path');
    });

    test('a certificate with another key is refused with an explanation', () => {
      expect(() => readTls({ ...base, keyFile: client.keyFile }, 1)).toThrow(
        /The certificates of HTTPS cannot be used \(.*key values mismatch\)/,
      );
    });

    test('CA certificates can come from a file and a directory', () => {
      const caPath = join(authority.directory, 'cas');
      mkdirSync(caPath);
      symlinkSync(authority.directory, join(caPath, '..data'));
      expect(() => readTls({ ...base, caFile: undefined, caPath }, 1)).toThrow('has no certificate');
      copyFileSync(authority.caFile, join(caPath, 'one.pem'));
      copyFileSync(authority.caFile, join(caPath, 'two.pem'));
      expect(readTls(base, 1).ca).toBeUndefined();
      expect(readTls({ ...base, caFile: authority.caFile }, 1).ca).toHaveLength(1);
      expect(readTls({ ...base, caFile: authority.caFile, caPath }, 1).ca).toHaveLength(1);
    });
  });
});
