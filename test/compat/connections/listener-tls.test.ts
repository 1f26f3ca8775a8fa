import { once } from 'node:events';
import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { connect, createServer } from 'node:tls';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { readTls } from '../../../compat/connections/listener-tls.ts';
import { TestAuthority, type CertificatePair } from '../../support/certificates.ts';
import { describeNeeding } from '../../support/tools.ts';

describeNeeding(['openssl'], 'a listener with verify_incoming', () => {
  const names = ['root', 'site', 'sibling', 'forServers'] as const;
  let authorities: Readonly<Record<(typeof names)[number], TestAuthority>>;
  let clients: Readonly<Record<string, CertificatePair>>;

  beforeAll(() => {
    const root = new TestAuthority();
    const [site, sibling] = [new TestAuthority(root), new TestAuthority(root)];
    authorities = { root, site, sibling, forServers: new TestAuthority(root, 'extendedKeyUsage=serverAuth') };
    clients = {
      ...Object.fromEntries(names.map((name) => [name, authorities[name].issue('client')])),
      serverOfSite: site.issueWith('server', 'extendedKeyUsage=serverAuth'),
    };
  });
  afterAll(() => names.forEach((name) => authorities[name].remove()));

  /** The clients that get a response. */
  async function admitted(files: { caFile?: string; caPath?: string }): Promise<readonly string[]> {
    const { certFile, keyFile } = authorities.site.issue('listener');
    const config = { caFile: undefined, caPath: undefined, ...files, certFile, keyFile };
    const options = readTls({ ...config, verifyIncoming: true, minVersion: 'TLSv1.2' }, 60_000);
    const server = createServer(options, (socket) => socket.end('ok')).listen(0, '127.0.0.1');
    await once(server, 'listening');
    const { port } = server.address() as AddressInfo;
    const found = [];
    for (const [name, pair] of Object.entries(clients)) {
      const [cert, key] = [readFileSync(pair.certFile), readFileSync(pair.keyFile)];
      const socket = connect({ host: '127.0.0.1', port, cert, key, rejectUnauthorized: false });
      if ((await socket.toArray().catch(() => [])).length > 0) found.push(name);
    }
    server.close();
    return found;
  }

  test('admits the clients of an intermediate authority, and not those of its root or its sibling', async () => {
    expect(await admitted({ caFile: authorities.site.caFile })).toEqual(['site']);
  });

  test('trusts each certificate of a file, also after a malformed one, but only for its own uses', async () => {
    const caFile = join(authorities.root.directory, 'bundle.pem');
    const malformed = '-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n';
    const { root, site, forServers } = authorities;
    writeFileSync(
      caFile,
      [site, forServers, root].map((each) => readFileSync(each.caFile, 'utf8')).join(malformed),
    );
    expect(await admitted({ caFile })).toEqual(['root', 'site']);
  });

  test('reads ca_path with its subdirectories, and only without ca_file', async () => {
    const caPath = join(authorities.root.directory, 'authorities');
    mkdirSync(join(caPath, 'below'), { recursive: true });
    copyFileSync(authorities.sibling.caFile, join(caPath, 'below/one.pem'));
    expect(await admitted({ caPath })).toEqual(['sibling']);
    expect(await admitted({ caPath, caFile: authorities.site.caFile })).toEqual(['site']);
  });

  test('admits nobody if ca_file is empty', async () => {
    expect(await admitted({ caFile: '/dev/null' })).toEqual([]);
  });
});
