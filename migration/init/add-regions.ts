import { z } from 'zod';
import { StartupError } from '../../src/kernel/startup-error.ts';
import { apiPortsOf, type AgentSelf } from '../consul/rules/agent-settings.ts';
import type { Api } from '../../compat/client/api.ts';
import {
  dnsTokenStep,
  gatewayFile,
  hasLocalApi,
  pathOf,
  startSteps,
  type GatewayBasis,
} from './new-gateways.ts';
import type { Region, Way } from './way.ts';
import { joinHostPort } from '../../src/kernel/host-port.ts';

// `migrate init -region`, sent to a gateway: new regions join a fleet that no longer needs Consul.

const membersForm = z.array(
  z.object({
    Addr: z.string(),
    Port: z.number(),
    Datacenter: z.string(),
    Region: z.string(),
    State: z.string(),
  }),
);
const keyringForm = z.array(z.object({ WAN: z.boolean(), Keys: z.record(z.string(), z.number()) }));
const migrationForm = z.object({ rules: z.array(z.object({ phase: z.string() })) });
const listenerForm = z.object({
  Stats: z.object({
    grapevine: z.object({ hosts_prove: z.string().optional(), hosts_tls: z.string().optional() }),
  }),
});
const statusForm = z.object({ Regional: z.boolean().optional() });

export interface AddedRegions {
  readonly directory: string;
  readonly regions: readonly Region[];
  /** The flags by which the gateway was reached. */
  readonly flags: readonly string[];
}

/** It changes nothing at the fleet. @throws StartupError */
export async function addRegions(
  fleet: Api,
  self: AgentSelf,
  { directory, regions, flags }: AddedRegions,
): Promise<Way> {
  const { fields, departures, isServer } = self;
  const datacenter = String(fields('Datacenter'));
  if (!isServer)
    throw new StartupError('new gateways need the settings of a server: point -http-addr at one');
  const { hosts_prove: requires, hosts_tls } = (await fleet.checked('/v1/agent/self', listenerForm)).Stats
    .grapevine;
  if (apiPortsOf(fields).length === 0 && requires === undefined)
    throw new StartupError(
      'this gateway offers its API to no other machine, and a new region would: point -http-addr at a gateway that hosts use',
    );
  const { rules } = await fleet.checked('/v1/grapevine/migration/status', migrationForm);
  if (rules.some(({ phase }) => phase !== 'final'))
    throw new StartupError(
      'the migration is not finished, and a new gateway could not serve what Consul still has: run "grapevine migrate finish" first',
    );
  const present = async (query: string): Promise<z.infer<typeof membersForm>> =>
    (await fleet.checked(`/v1/grapevine/members${query}`, membersForm)).filter(
      ({ State }) => State !== 'left',
    );
  const members = await present('');
  for (const { name, addresses } of regions) {
    const taken = members.find(({ Addr, Region }) => addresses.includes(Addr) !== (Region === name));
    if (taken !== undefined)
      throw new StartupError(
        `the fleet has a gateway at ${taken.Addr} in the region ${taken.Region}: name a new region, with new machines`,
      );
  }
  const added = regions.flatMap(({ addresses }) => addresses);
  const others = members.filter(({ Addr }) => !added.includes(Addr));
  const abroad = (await present('?wan')).filter(({ Datacenter }) => Datacenter !== datacenter);
  const basis: GatewayBasis = {
    datacenter,
    fields,
    departures,
    directory,
    gossipKey: await gossipKeyOf(fleet),
    hostListener: requires === undefined ? undefined : { requires, hasTls: hosts_tls === 'true' },
  };
  const hasAcls = fields('ACLsEnabled') === true;
  const settings = {
    retry_join: [...others.map(({ Addr, Port }) => joinHostPort(Addr, Port)).toSorted(), ...added],
    retry_join_wan: abroad.map(({ Addr, Port }) => joinHostPort(Addr, Port)).toSorted(),
    'grapevine.regional': true,
  };
  const at = { datacenter, flags };
  const grouped = regions.filter(({ addresses }) => addresses.length > 1);
  const { Regional } = await fleet.checked('/v1/grapevine/status', statusForm);
  return {
    files: new Map(
      regions.flatMap((region) =>
        region.addresses.map((address) => [
          pathOf(basis, `${address}.hcl`),
          gatewayFile(basis, region, address, hasAcls, settings),
        ]),
      ),
    ),
    warnings: [
      'The new files have the settings that a gateway shows. Copy keys of the block grapevine yourself, such as history and quotas',
      ...(Regional === true
        ? []
        : [
            'This gateway lacks grapevine { regional = true }, so its service discovery will depend on the new region. Add that at the present gateways, and restart one at a time',
          ]),
    ],
    steps: [
      ...startSteps(
        basis,
        at,
        added,
        [...others, ...abroad].map(({ Port }) => Port),
      ),
      ...(grouped.length > 0 ? [{ kind: 'make-groups', fleet: at, regions: grouped } as const] : []),
      ...(hasAcls && !hasLocalApi(basis) ? [dnsTokenStep(basis, at, added)] : []),
      ...regions.map((region) => ({ kind: 'name-gateways', region }) as const),
      { kind: 'move-zones', fleet: at },
    ],
  };
}

async function gossipKeyOf(fleet: Api): Promise<string> {
  const ring = (await fleet.checked('/v1/operator/keyring', keyringForm)).find(({ WAN }) => !WAN);
  const [key, ...others] = Object.keys(ring?.Keys ?? {});
  if (key === undefined)
    throw new StartupError(
      'the gateways have no gossip key, and gossip between machines needs one: set encrypt',
    );
  if (others.length > 0)
    throw new StartupError(
      'the gateways have several gossip keys: end the rotation with "grapevine keyring -remove", and repeat this command',
    );
  return key;
}
