import { afterAll, expect, test } from '@jest/globals';
import { describeRealConsul } from '../../support/real-consul.ts';
import { eventually } from '../../support/reference/fleet.ts';
import { LoneServer } from './lone-server.ts';

describeRealConsul('a swapped server whose own file lets more clients in than Consul did', () => {
  const server = new LoneServer();
  afterAll(() => server.stop());

  test('keeps serving, and `status` says what to do', async () => {
    await server.start({
      http_config: { allow_write_http_from: ['127.0.0.0/8'] },
      ...(await guardedRpc(server)),
    });
    await server.swap();
    await eventually(async () => (await server.command('status')).code === 0);
    await server.restartGateway('http_config { allow_write_http_from = ["10.0.0.0/8"] }\n');
    await eventually(async () => (await server.command('kv', 'put', 'a', 'b')).code === 0);
    expect(await server.command('status')).toMatchObject({
      code: 3,
      stdout: expect.stringMatching(/opens all keys.*without the certificate.*listen_for_hosts/s),
    });
  }, 180_000);
});

async function guardedRpc(server: LoneServer): Promise<object> {
  await server.run('tls', 'ca', 'create');
  await server.run('tls', 'cert', 'create', '-server');
  return {
    ca_file: 'consul-agent-ca.pem',
    cert_file: 'dc1-server-consul-0.pem',
    key_file: 'dc1-server-consul-0-key.pem',
    verify_incoming_rpc: true,
    verify_outgoing: true,
  };
}
