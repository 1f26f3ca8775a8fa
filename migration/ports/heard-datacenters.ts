import { z } from 'zod';
import { decode } from '../../src/kernel/codec.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { RowView } from '../../src/state/store.ts';

/** How far a datacenter's migration is. The stamps are its own, and only order what its gateways say. */
export const datacenterProgressForm = z.object({
  name: z.string().max(256),
  /** Whether its gateways are authoritative for anything. The stamp is 0 if they migrate nothing. */
  cutover: z.object({ isMade: z.boolean(), stamp: z.number() }),
  acls: z.object({ state: z.enum(['consul', 'paused', 'imported']), stamp: z.number() }),
  /** Its gateways have left the WAN pool, or were removed from it. */
  isGone: z.boolean(),
  /** It needs no Consul any more. What release 0.7 has stored lacks it. */
  isDone: z.boolean().optional(),
});

export type DatacenterProgress = Readonly<z.infer<typeof datacenterProgressForm>>;

export const heardKey = 'datacenters';

/** What this gateway has last heard of the other datacenters (../fleet/other-datacenters.ts). */
export function heardDatacenters(view: RowView): readonly DatacenterProgress[] {
  const value = view.get(Kind.sharedValue, heardKey)?.value;
  return value ? (decode(value) as readonly DatacenterProgress[]) : [];
}

/** The other datacenters that have not confirmed that they need no Consul, whether or not the WAN pool has them. */
export function unconfirmedDatacenters(view: RowView, joined: readonly string[]): readonly string[] {
  const heard = heardDatacenters(view);
  return [...new Set([...joined, ...heard.map(({ name }) => name)])].filter(
    (each) => !heard.some(({ name, isDone }) => name === each && isDone === true),
  );
}

/** The datacenters that have cut over and not left, even if the WAN pool lacks them after a restart. */
export function cutOverDatacenters(view: RowView): readonly string[] {
  return heardDatacenters(view).flatMap(({ name, cutover, isGone }) =>
    cutover.isMade && !isGone ? name : [],
  );
}

/** Whether a datacenter's Consul would acknowledge writes that nobody reads. Leaving does not undo a cutover. */
export function isConsulRetired(view: RowView, datacenter: string): boolean {
  return heardDatacenters(view).some(
    ({ name, cutover, isGone }) => name === datacenter && cutover.isMade && (!isGone || cutover.stamp > 0),
  );
}
