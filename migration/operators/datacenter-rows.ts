import { z } from 'zod';
import type { AskOtherDatacenter } from '../../compat/routes/grapevine/migration-port.ts';
import { inTime } from '../../src/kernel/clock.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { phases } from '../../src/state/migration/phases.ts';
import { lastingSkips } from '../ports/is-over.ts';
import { unconfirmedDatacenters } from '../ports/heard-datacenters.ts';
import type { PartContext } from '../ports/parts.ts';
import type { DatacenterRow, StatusBody } from '../status.ts';
import { sessionsProblem } from './finish.ts';
import { isFinishedStatus } from './run-steps.ts';

/** The longest time for which another datacenter delays the status. The value is an estimate. */
const answerMsMax = 3000;

/** An unknown lag is infinite in this datacenter's status, and null in the JSON of another. */
const unknownLag = z.literal(Infinity).transform(() => null);
const side = z.object({ lagMs: z.number().nullable().or(unknownLag) }).nullish();

/** What a row needs of a status. Another datacenter may run another release. */
const statusForm = z.object({
  source: z.object({ acl: z.string().optional() }).nullable(),
  ownAcls: z.boolean().optional(),
  hosts: z.object({ left: z.object({ count: z.number() }).nullable() }).nullish(),
  rules: z.array(
    z.object({ phase: z.enum(phases), rehearsal: z.boolean().optional(), overridden: z.array(z.string()) }),
  ),
  gateways: z.array(
    z.object({
      name: z.string(),
      status: z
        .object({
          hasSource: z.boolean().optional(),
          rules: z.array(z.object({ tail: side, reverse: side })),
          parts: z
            .object({
              server: z.object({ address: z.string() }).optional(),
              sessions: z.object({ paired: z.number().optional() }).optional(),
            })
            .optional(),
        })
        .nullable(),
    }),
  ),
});

/** Adds a row for each datacenter to a status, this datacenter's first. Without other datacenters there are no rows. */
export async function withDatacenters(
  { gateway, datacenters }: Pick<PartContext, 'gateway' | 'datacenters'>,
  own: Promise<StatusBody>,
  ask: AskOtherDatacenter,
): Promise<StatusBody> {
  const joined = gateway.wan?.datacenters() ?? [];
  const rowOf = async (name: string): Promise<DatacenterRow> => {
    const untold = (problem: string): DatacenterRow => ({ name, state: null, problem });
    if (!joined.includes(name)) return untold('has no gateways in the WAN pool');
    try {
      const reply = await inTime(gateway.clock, answerMsMax, ask(name, '/v1/grapevine/migration/status'));
      if (reply === undefined) return untold('does not respond');
      if (reply.status === 403) return untold('this token lacks operator:read there');
      if (reply.status !== 200) return untold(`responds ${reply.status}`);
      return rowFrom(name, JSON.parse(Buffer.from(reply.body).toString()));
    } catch (error) {
      return untold(error instanceof z.ZodError ? 'its status is malformed' : errorText(error));
    }
  };
  const others = async (): Promise<readonly DatacenterRow[]> => {
    // Once the migration is finished, Consul is not asked. The WAN pool forgets a datacenter that leaves, or at a restart.
    const ofConsul = isFinishedStatus(await own) ? [] : ((await datacenters?.names()) ?? []);
    const known = new Set([...ofConsul, ...unconfirmedDatacenters(gateway.view, joined)]);
    return Promise.all([...known].filter((name) => !joined.includes(name)).map(rowOf));
  };
  const [status, ...rows] = await Promise.all([own, ...joined.map(rowOf), others()]);
  const sorted = rows.flat().toSorted((a, b) => a.name.localeCompare(b.name));
  const first = rowFrom(gateway.datacenter, status);
  return { ...status, datacenters: sorted.length === 0 ? [] : [first, ...sorted] };
}

function rowFrom(name: string, status: unknown): DatacenterRow {
  const { source, ownAcls, hosts, gateways, ...rest } = statusForm.parse(status);
  const rules = rest.rules.filter(({ rehearsal }) => rehearsal !== true);
  const lags = gateways
    .flatMap((each) => each.status?.rules ?? [])
    .flatMap(({ tail, reverse }) => [tail?.lagMs ?? [], reverse?.lagMs ?? []].flat());
  const phase = phases.find((each) => rules.some((rule) => rule.phase === each)) ?? null;
  const acls = ownAcls === true ? 'own' : phase === null || source?.acl === 'off' ? 'off' : 'consul';
  const state = {
    phase,
    lagMs: lags.length === 0 ? null : lags.reduce((a, b) => Math.max(a, b)),
    hostsLeft: hosts?.left?.count ?? null,
    acls,
    isFinished: phase === null || (phase === 'final' && acls !== 'consul'),
    servers: gateways.flatMap((each) => each.status?.parts?.server?.address ?? []),
  } as const;
  const skipped = lastingSkips(rest.rules);
  // What `migrate finish` has refused in that datacenter, although its steps are made.
  const left = [
    ...(skipped.length > 0 ? [`has skipped ${skipped.join(', ')}`] : []),
    ...gateways.flatMap((each) => sessionsProblem(each) ?? []),
  ];
  return { name, state, problem: state.isFinished && phase !== null ? left.join('; ') : '' };
}
