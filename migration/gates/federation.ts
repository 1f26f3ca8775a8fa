import { z } from 'zod';
import { errorText } from '../../src/kernel/error-text.ts';
import { ok } from '../../src/kernel/result.ts';
import { authorityOf, phases, type Phase } from '../../src/state/migration/phases.ts';
import type { SourceContext } from '../ports/parts.ts';
import { readAclPrimary, readDatacenters, type Reading } from '../consul/read/inventory.ts';
import type { GateFinding } from '../gate.ts';

// The other datacenters of Consul's federation, and the steps that have to wait for them.
//
//   step here      what their Consul would lose                       so they need
//   cutover        its clients' writes with ?dc= are not applied      gateways in front of those clients
//   final          its reads and failovers get outdated data          their own cutover
//   migrate acl    a revoked token stays valid at a secondary         their own cutover
//
// No datacenter waits for another one's `final`, so any order works.

export interface Datacenter {
  readonly name: string;
  /** Whether gateways of it have joined the WAN pool, and one of them is reachable. */
  readonly gateways: 'none' | 'unreachable' | 'alive';
  /** The earliest phase of its rules; `final` if it migrates nothing. Null: its gateways do not tell. */
  readonly phase: Phase | null;
  /** Why its gateways do not tell; '' otherwise. */
  readonly problem: string;
}

export type Federation = Reading<readonly Datacenter[]>;

const statusForm = z.object({
  rules: z.array(z.object({ phase: z.enum(phases), rehearsal: z.boolean().optional() })),
});

export async function readFederation(context: SourceContext): Promise<Federation> {
  const { gateway, consul } = context;
  const all = await readDatacenters(consul);
  if (!all.ok) return all;
  // If there is only one datacenter and it has another name, the gate `source-datacenter` reports that.
  const others = all.value.length > 1 ? all.value.filter((name) => name !== gateway.datacenter) : [];
  return ok(await Promise.all(others.toSorted().map((name) => readDatacenter(context, name))));
}

async function readDatacenter({ gateway, consul }: SourceContext, name: string): Promise<Datacenter> {
  const ask = gateway.wan?.ask(name, consul.token);
  if (ask === undefined) {
    const gateways = gateway.wan?.datacenters().includes(name) === true ? 'unreachable' : 'none';
    return { name, gateways, phase: null, problem: '' };
  }
  const untold = (problem: string): Datacenter => ({ name, gateways: 'alive', phase: null, problem });
  try {
    const { status, body } = await ask('/v1/grapevine/migration/status');
    if (status === 403) return untold('the migration token needs operator:read there');
    if (status !== 200) return untold(`they respond ${status}`);
    const rules = statusForm
      .parse(JSON.parse(Buffer.from(body).toString()))
      .rules.filter(({ rehearsal }) => rehearsal !== true);
    const phase = phases.find((each) => rules.some((rule) => rule.phase === each)) ?? 'final';
    return { name, gateways: 'alive', phase, problem: '' };
  } catch (error) {
    return untold(errorText(error));
  }
}

/** One datacenter and its state, as the plan and the gates say it. */
export function datacenterText({ name, gateways, phase, problem }: Datacenter): string {
  if (gateways === 'none') return `${name} has no gateways in the WAN pool`;
  if (gateways === 'unreachable') return `${name} has gateways, but none is reachable`;
  return phase === null
    ? `${name} has gateways that do not tell their phase (${problem})`
    : `${name} is in ${phase}`;
}

const isCutOver = ({ phase }: Datacenter): boolean => phase !== null && authorityOf(phase) === 'here';
const listed = (some: readonly Datacenter[]): string => some.map(datacenterText).join('; ');

/** The gate of a step into `cutover` or `final`. What cannot be read only warns: `final` must be possible after Consul has died. */
export function judgeFederation(federation: Federation | undefined, to: Phase): GateFinding {
  if (federation?.ok !== true) return notChecked(federation);
  const all = federation.value;
  if (all.length === 0) return { state: 'green', detail: 'Consul is not federated' };
  const without = all.filter(({ gateways }) => gateways !== 'alive');
  if (without.length > 0) {
    return {
      state: 'red',
      detail:
        `Consul is federated, and ${listed(without)}. What clients there write with ?dc= goes to Consul, and the gateways ` +
        'never apply it. Put gateways in front of those clients (passthrough is enough) and join them with ' +
        '"grapevine join -wan". Skip this gate if no client there writes to this datacenter',
    };
  }
  const early = all.filter((each) => !isCutOver(each));
  if (early.length === 0) return { state: 'green', detail: listed(all) };
  if (to !== 'final') {
    return {
      state: 'green',
      warns: true,
      detail: `${listed(early)}. Clients there that bypass the gateways can still read this datacenter, but must not write to it`,
    };
  }
  return {
    state: 'red',
    detail:
      `${listed(early)}. After final this Consul gets no more changes, so reads with ?dc=, DNS and failovers of prepared ` +
      'queries at that Consul would return outdated data. Cut every datacenter over first',
  };
}

/** The gate of `migrate acl`: Consul's secondaries cannot replicate from gateways. */
export async function judgeAclReplication(context: SourceContext): Promise<GateFinding> {
  const { gateway, consul } = context;
  const federation = await readFederation(context);
  // The import needs Consul anyway, and cannot be rolled back.
  if (!federation.ok && federation.isUnanswered)
    return { state: 'unknown', detail: `${federation.error}. Run this command again when Consul responds` };
  if (!federation.ok) return notChecked(federation);
  const early = federation.value.filter((each) => !isCutOver(each));
  const primaries = await Promise.all(early.map(({ name }) => readAclPrimary(consul, name)));
  // A datacenter that cannot be asked may be a secondary.
  const secondaries = early.filter(
    (_, at) => primaries[at]?.ok !== true || primaries[at].value === gateway.datacenter,
  );
  if (secondaries.length === 0)
    return { state: 'green', detail: 'no datacenter that Consul still serves replicates these ACLs' };
  return {
    state: 'red',
    detail:
      `${listed(secondaries)}. Consul there replicates ACLs from this Consul and cannot follow gateways, so a token that you ` +
      'revoke would stay valid there. Cut every datacenter over first',
  };
}

function notChecked(federation: Federation | undefined): GateFinding {
  const why = federation?.ok === false ? federation.error : 'this gateway has no migration.source';
  return { state: 'green', warns: true, detail: `other datacenters could not be checked: ${why}` };
}
