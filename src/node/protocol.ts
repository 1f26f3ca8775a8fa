import type { ForwardedCommand } from './command-schema.ts';

/** The versions of the gossip protocol that this gateway speaks. In version 2 owners decide prepared queries. */
export const protocolMin = 1;
export const protocolMax = 3;

/** The first version with groups. Once a fleet has one, it refuses gateways of earlier versions. */
export const groupsProtocol = 3;

/** The first version in which an owner takes a command. */
export function protocolOf(command: ForwardedCommand['kind']): number {
  return command === 'prepared-query-put' || command === 'prepared-query-delete' ? 2 : 1;
}
