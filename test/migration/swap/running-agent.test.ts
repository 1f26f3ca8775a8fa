import { once } from 'node:events';
import { createServer, type AddressInfo } from 'node:net';
import { expect, test } from '@jest/globals';
import { agentTokens } from '../../../compat/acl/agent-tokens.ts';
import { tooManyConnectionsAnswer } from '../../../compat/http/listeners/client-error.ts';
import { RunningAgent } from '../../../migration/swap/running-agent.ts';
import { load } from '../../compat/config/loading.ts';

test("a light agent at its limit of connections is not taken for Consul's agent", async () => {
  const server = createServer((socket) =>
    socket.once('data', () => socket.end(tooManyConnectionsAnswer(200))),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  try {
    const ports = { http: (server.address() as AddressInfo).port };
    const config = await load({ flags: { data_dir: 'unused', bind_addr: '127.0.0.1', ports } });
    await expect(new RunningAgent(config, {}, agentTokens(config)).isGrapevine()).rejects.toThrow(
      'too many connections',
    );
  } finally {
    server.close();
  }
});
