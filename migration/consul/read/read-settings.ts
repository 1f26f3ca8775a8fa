import { anonymousTokenId } from '../../../src/state/acl/values.ts';
import type { ConsulSettings } from '../../calls/table.ts';
import type { Consul } from '../consul.ts';
import { agentSelfOf, apiPortsOf, apiSettingsOf, type ApiSettings } from '../rules/agent-settings.ts';
import { read, readDatacenters } from './inventory.ts';

/** The swap of a server raises these at its Consul, where they no longer concern any client. */
const limitsOfSwap = ['limits.https_handshake_timeout', 'limits.kv_max_value_size', 'limits.txn_max_req_len'];

/** The settings of the server that responds. `isSwapped`: it is that of this gateway's machine. Never rejects. */
export async function readConsulSettings(consul: Consul, isSwapped = false): Promise<ConsulSettings> {
  const answer = await consul.ask({ method: 'GET', path: '/v1/agent/self' });
  if (answer.kind !== 'answer') return { kind: 'silent', why: `Consul does not respond: ${answer.why}` };
  if (answer.status === 403) return { kind: 'hidden', why: 'the token lacks agent:read' };
  if (answer.status >= 500) return { kind: 'silent', why: `Consul responds ${answer.status}` };
  const self = agentSelfOf(answer.body.toString());
  if (self === undefined) return { kind: 'hidden', why: '/v1/agent/self does not show them' };
  if (!self.isServer)
    return { kind: 'hidden', why: `${consul.address} is a client agent, so name a server in its place` };
  const departures = self.departures.filter(({ key }) => !(isSwapped && limitsOfSwap.includes(key)));
  return {
    kind: 'read',
    allDepartures: departures,
    apiPorts: apiPortsOf(self.fields),
    hasDefaultToken: await hasDefaultToken(consul),
    ...(isSwapped &&
      self.fields('AutopilotCleanupDeadServers') !== false &&
      (await isCleanupOff(consul)) && { isCleanupOff: true }),
  };
}

/** Undefined: Consul does not tell. */
export async function readApiSettings(consul: Consul): Promise<ApiSettings | undefined> {
  const [body, datacenters] = await Promise.all([read(consul, '/v1/agent/self'), readDatacenters(consul)]);
  const self = body.ok ? agentSelfOf(body.value.toString()) : undefined;
  return self && apiSettingsOf(self.fields, !datacenters.ok || datacenters.value.length > 1);
}

async function isCleanupOff(consul: Consul): Promise<boolean> {
  const body = await read(consul, '/v1/operator/autopilot/configuration');
  return body.ok && /"CleanupDeadServers":\s*false/.test(body.value.toString());
}

/** Consul's settings never show whether there is a default token. But a request without a token gets it. */
async function hasDefaultToken(consul: Consul): Promise<boolean> {
  const answer = await consul.ask({ method: 'GET', path: '/v1/acl/token/self', token: '' });
  const text = answer.kind === 'answer' && answer.status === 200 ? answer.body.toString() : '';
  const accessorId = /"AccessorID":\s*"([\w-]+)"/.exec(text)?.[1] ?? '';
  return accessorId !== '' && accessorId !== anonymousTokenId;
}
