import { expect } from '@jest/globals';
import { textOf, type Matches } from './everywhere.ts';

/** The answers of these endpoints describe the server, which was the recorded agent itself. */
const aboutServers = /^\/v1\/(status\/|operator\/(raft|autopilot|keyring|usage)|agent\/members)/;

/** Where a client agent beside a server must differ from the single server that was recorded. */
export const isOfClientAgent: Matches = ({ at, detail }, consul, agent) => {
  const { path } = consul.step;
  // A light agent caches a token as Consul's client does, so its own endpoints notice a revocation after acl.token_ttl.
  if (
    path === '/v1/agent/service/register' &&
    textOf(consul) === 'ACL not found' &&
    agent.answer.status === 200
  )
    return /revoked/.test(expect.getState().currentTestName ?? '');
  // It redirects to the clean path first, and its gateway then adds the slash.
  if (at === 'header Location') return /^"\/v1\/kv\/(\?x=1)?" against "\/v1\/kv(\?x=1)?"$/.test(detail);
  if (!at.startsWith('body')) return false;
  if (path === '/v1/agent/self')
    return /^body \$\.(Config\.Server|Member\.(Port|Tags)|DebugConfig\.(Bootstrap|ServerMode))/.test(at);
  // The output of an HTTP check quotes the address of the leader.
  if (path === '/v1/agent/checks' && detail.includes('/v1/status/leader: 200 OK')) return true;
  return aboutServers.test(path) || textOf(agent).includes('the-gateway');
};
