import { copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import * as tls from 'node:tls';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { emptyCheck } from '../../../compat/checks/definition.ts';
import { grpcProbe } from '../../../compat/checks/probe-grpc.ts';
import { httpProbe } from '../../../compat/checks/probe-http.ts';
import { tcpProbe } from '../../../compat/checks/probe-tcp.ts';
import {
  renewMachineAuthorities,
  trustMachineAuthorities,
} from '../../../src/io/host/machine-authorities.ts';
import { TestAuthority } from '../../support/certificates.ts';
import { describeNeeding } from '../../support/tools.ts';
import { listen, startWebServer } from './servers.ts';

describeNeeding(['openssl'], 'the authorities of the machine', () => {
  const variables = [
    'SSL_CERT_FILE',
    'SSL_CERT_DIR',
    'NODE_EXTRA_CA_CERTS',
    'GRPC_DEFAULT_SSL_ROOTS_FILE_PATH',
  ];
  const before = variables.map((name) => process.env[name]);
  const [own, other] = [new TestAuthority(), new TestAuthority()];
  const bundle = join(own.directory, 'bundle.pem');

  beforeAll(() => {
    for (const name of variables) delete process.env[name];
    process.env['SSL_CERT_FILE'] = bundle;
    copyFileSync(other.caFile, bundle);
    trustMachineAuthorities();
  });

  afterAll(() => {
    variables.forEach((name, i) => {
      const value = before[i];
      if (value === undefined) delete process.env[name];
      else process.env[name] = value;
    });
    tls.setDefaultCACertificates(tls.getCACertificates('bundled'));
    own.remove();
    other.remove();
  });

  test('checks over HTTPS, TLS and gRPC trust the authorities of SSL_CERT_FILE and SSL_CERT_DIR, also changed ones', async () => {
    // Not before the variables are gone: the library reads its own when it is loaded.
    const { ServerCredentials } = await import('@grpc/grpc-js');
    const { startHealthServer } = await import('./grpc-server.ts');
    const issued = own.issue('web');
    const pair = { key: readFileSync(issued.keyFile, 'utf8'), cert: readFileSync(issued.certFile, 'utf8') };
    const web = await startWebServer(pair);
    const plain = await listen(
      tls.createServer(pair, (socket) => socket.end()).on('tlsClientError', () => {}),
    );
    const grpc = await startHealthServer(
      ServerCredentials.createSsl(null, [
        { private_key: Buffer.from(pair.key), cert_chain: Buffer.from(pair.cert) },
      ]),
      true,
    );
    const statuses = async (): Promise<readonly string[]> => {
      const probes = [
        httpProbe({ ...emptyCheck, http: `https://localhost:${web.port}/200` }, 100),
        tcpProbe({ ...emptyCheck, tcp: `localhost:${plain.port}`, tcpUseTls: true }),
        grpcProbe({ ...emptyCheck, grpc: `localhost:${grpc.port}`, grpcUseTls: true }),
      ];
      const { signal } = new AbortController();
      return (await Promise.all(probes.map((probe) => probe(signal)))).map(({ status }) => status);
    };
    const [all, none] = [Array<string>(3).fill('passing'), Array<string>(3).fill('critical')];

    expect(await statuses()).toEqual(none);
    // One that is no certificate does not keep the others from being trusted.
    const broken = '-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n';
    writeFileSync(bundle, broken + readFileSync(own.caFile, 'utf8'));
    renewMachineAuthorities();
    expect(await statuses()).toEqual(all);

    copyFileSync(other.caFile, bundle);
    renewMachineAuthorities();
    expect(await statuses()).toEqual(none);
    process.env['SSL_CERT_DIR'] = `/nowhere:${own.directory}`;
    renewMachineAuthorities();
    expect(await statuses()).toEqual(all);

    await web.close();
    await plain.close();
    grpc.server.forceShutdown();
  });
});
