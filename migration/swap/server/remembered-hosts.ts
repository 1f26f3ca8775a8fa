// A restarted Consul finds its members in serf/local.snapshot. The only server of a datacenter has no other way to find them before
// it leads. It then removes every host that it does not know from the catalog, which ends the sessions of those hosts.
//
// Serf buffers a line that follows another within half a second, until it writes the next one. In a quiet datacenter that never
// happens, and the swap's SIGKILL loses the line. Every request that would make Serf write needs a permission that the migration
// token lacks, so the swap appends a line for each host itself. Serf accepts a host twice.

import { appendFileSync, closeSync, constants, fstatSync, lstatSync, openSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { AgentConfig } from '../../../compat/config/agent-config.ts';
import { errorText } from '../../../src/kernel/error-text.ts';
import { loses, type Finding } from '../findings.ts';
import { asOwner } from '../user.ts';
import type { Member } from './site.ts';
import { joinHostPort } from '../../../src/kernel/host-port.ts';

/** Whether `rememberHosts` can work. It changes nothing. */
export function hostsFileFindings(config: AgentConfig): readonly Finding[] {
  return rememberHosts(config, []);
}

/** Appends these live members to Serf's snapshot. */
export function rememberHosts({ dataDir = '' }: AgentConfig, hosts: readonly Member[]): readonly Finding[] {
  const directory = join(dataDir, 'serf');
  try {
    asOwner(lstatSync(directory), () =>
      append(join(directory, 'local.snapshot'), hosts.map(aliveLine).join('')),
    );
    return [];
  } catch (error) {
    return [
      loses(
        `Consul may forget its hosts in the restart, and end their sessions (${errorText(error)}): let the user of the gateway write that file`,
      ),
    ];
  }
}

function aliveLine({ name, address, gossipPort }: Member): string {
  return `alive: ${name} ${joinHostPort(address, String(gossipPort))}\n`;
}

function append(path: string, lines: string): void {
  const file = openSync(path, constants.O_RDWR | constants.O_APPEND | constants.O_NOFOLLOW);
  try {
    if (!fstatSync(file).isFile()) throw new Error(`${path} is no regular file`);
    // A full buffer is written in the middle of a line, which Serf completes later. The file then has enough hosts.
    if (['', '\n'].includes(readFileSync(file, 'utf8').slice(-1))) appendFileSync(file, lines);
  } finally {
    closeSync(file);
  }
}
