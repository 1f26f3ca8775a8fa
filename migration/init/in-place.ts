import { join } from 'node:path';
import { joinHostPort } from '../../compat/config/ip-address.ts';
import { gossipPortOffset } from '../swap/server/server-files.ts';
import { addRegionSteps } from './far-hosts.ts';
import { asRoot, hclList, installCommand, migrationSteps, type Basis, type Way } from './way.ts';

/** One file for all servers. Each gateway takes the rest from its server's files. `flags`: those by which Consul was reached. */
export function inPlace(
  { site, farPlaces, datacenter, directory, gossipKey, token }: Basis,
  flags: readonly string[],
): Way {
  const file = join(directory, 'grapevine-agent.hcl');
  const peers = site.servers.map(({ address, gossipPort }) =>
    joinHostPort(address, gossipPort + gossipPortOffset),
  );
  const lines = [
    "# /etc/grapevine-agent.hcl on each of Consul's servers. It has secrets, and belongs on no other machine.",
    'server           = true',
    'bootstrap        = false',
    `bootstrap_expect = ${site.servers.length}`,
    `retry_join       = ${hclList(peers.length > 1 ? peers.toSorted() : [])}`,
    `encrypt          = "${gossipKey}"`,
    `grapevine { region = "${datacenter}", regional = true }`,
    ...(token === '' ? [] : [`migration { token = "${token}" }`]),
  ];
  const grapevine = (words: string): string => ['grapevine', words, ...flags].join(' ');
  const addresses = site.servers.map(({ address }) => address);
  const ports = [...new Set(site.servers.map(({ gossipPort }) => gossipPort + gossipPortOffset))].join(', ');
  const alone = addresses.length === 1;
  const steps = [
    {
      text: `Start a gateway beside each server. Consul is not touched. The servers must reach each other on port ${ports}, by TCP and UDP.`,
      commands: addresses.flatMap((address) => [
        installCommand(address, 'consul', file, '/etc/grapevine-agent.hcl'),
        asRoot(address, 'systemctl start grapevine-agent'),
      ]),
    },
    {
      text:
        'Give the client ports to the gateways, one server at a time. Consul restarts on loopback, and "grapevine swap -undo" reverses that.' +
        (alone
          ? ' With one server, Consul then has no leader for about 10 s, so the command asks for -force.'
          : ''),
      commands: addresses.map((address) => asRoot(address, 'grapevine swap -take-ports')),
    },
    ...migrationSteps(site, grapevine),
    {
      text: 'When you no longer need a rollback, finish on one of the servers. It prints the commands that turn Consul off.',
      commands: [grapevine('migrate finish')],
    },
    ...addRegionSteps(farPlaces, grapevine),
  ];
  return { files: new Map([[file, lines]]), steps };
}
