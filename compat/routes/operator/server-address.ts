import type { GatewayFacts } from '../context.ts';
import { joinHostPort } from '../../../src/kernel/host-port.ts';

/** `ip:port` of a gateway, as a Consul server shows its Raft address. */
export function serverAddress({ address, serverPort }: GatewayFacts): string {
  return joinHostPort(address, serverPort);
}
