import { hostPortOffset } from '../../compat/config/resolve-host-listener.ts';
import { apiPortsOf } from '../consul/rules/agent-settings.ts';
import type { Fields } from '../consul/rules/settings-table.ts';

// Whether hosts can attach to the servers' API as it is, or need the listener for hosts.

/** `fields`: those of any agent of the datacenter. Only a server tells enough to do without the listener. */
export function apiServesHosts(fields: Fields): boolean {
  const isSet = (...names: readonly string[]): boolean => names.some((name) => fields(name) === true);
  const writers = fields('AllowWriteHTTPFrom');
  if (!isSet('ServerMode') || (Array.isArray(writers) && writers.length > 0)) return false;
  const offers = (scheme: string): boolean =>
    apiPortsOf(fields).some((each) => each.startsWith(`${scheme}:`));
  const isAuto = isSet('AutoEncryptAllowTLS');
  const ofRpc = (name: string): boolean => isSet(`TLS.InternalRPC.${name}`, name, `${name}RPC`);
  const needsTls = isAuto || ofRpc('VerifyOutgoing') || ofRpc('VerifyServerHostname');
  const asksCertificate = isSet('TLS.HTTPS.VerifyIncoming', 'VerifyIncomingHTTPS', 'VerifyIncoming');
  const haveCertificates = ofRpc('VerifyIncoming') && !isAuto;
  return (offers('http') && !needsTls) || (offers('https') && (!asksCertificate || haveCertificates));
}

/** For the firewall. */
export function hostPortText(fields: Fields): string {
  const port = Number(fields('ServerPort'));
  return `Hosts attach on TCP port ${port + hostPortOffset}, which has the TLS settings of Consul's port ${port}: give both the same firewall rules.`;
}
