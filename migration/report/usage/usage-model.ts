import { z } from 'zod';

// Who uses which keys, and what follows for zones, as operators get it: alone, in a plan, and in a report.

const count = z.int().min(0);
const client = { accessor: z.string(), address: z.string(), description: z.string().optional() };

export const usesModel = z.object({
  reads: count,
  consistent: count,
  stale: count,
  blocking: count,
  writes: count,
  locks: count,
  transactions: count,
});

export const usageModel = z
  .object({
    since: z.string().describe('When the gateway that has counted longest began to count.'),
    observedMs: count.optional().describe('For how long that gateway has counted.'),
    writes: count,
    localShare: z
      .object({ present: z.number(), suggested: z.number() })
      .describe('The share of writes whose owner is in the region of their client.'),
    zones: z
      .array(z.object({ prefix: z.string(), owner: z.string(), region: z.string() }))
      .describe('Suggested delegations.'),
    staying: z
      .array(
        z.object({ prefix: z.string(), region: z.string(), users: z.array(z.string()), why: z.string() }),
      )
      .optional()
      .describe(
        'Folders of locks that stay outside the region of their holder, with the regions that use them: for a standby in another region (standby), because a gateway has only just started (unobserved), or because a lock has no folder (top-level).',
      ),
    hosts: z
      .array(z.object({ why: z.string(), count, nodes: z.array(z.string()) }))
      .optional()
      .describe(
        'Hosts that may not use their nearest region: choosing, refuge, old or far. Reports name no nodes.',
      ),
    shared: z
      .array(
        z.object({ prefix: z.string(), writes: z.array(z.object({ region: z.string(), writes: count })) }),
      )
      .describe('Prefixes that several regions write.'),
    tied: z
      .array(z.array(z.string()))
      .describe('Prefixes that transactions or deleted trees tie to one owner.'),
    affected: z
      .array(z.object({ ...client, prefix: z.string(), reliesOn: z.string(), text: z.string() }))
      .describe('Clients that rely on something that changes: own-writes, consistent-reads or locks.'),
    clients: z
      .array(z.object({ ...client, prefix: z.string(), region: z.string(), uses: usesModel }))
      .describe('The busiest first.'),
    isComplete: z
      .boolean()
      .describe('The suggestion rests on all gateways and all ties, and none of it is hidden.'),
    notes: z.array(z.string()),
  })
  .meta({
    id: 'usage',
    description: 'Who uses which keys since the gateways began to count, whatever the window.',
  });

/** A prefix that the suggested zones leave outside a region that needs its owner. */
export interface RemotePrefix {
  readonly prefix: string;
  /** That of its owner. */
  readonly region: string;
  readonly usedFrom: string;
  readonly why: 'top-level' | 'far' | 'tied' | 'lock' | 'holder' | 'read' | 'shared' | 'few';
  /** For `tied`, the prefixes that must move with it. For `holder`, the folder of the lock. */
  readonly others: readonly string[];
  /** The gateway or group that would own it in `usedFrom`. Undefined: it cannot move there. */
  readonly to: string | undefined;
}

/** Only `migrate zones` gets `remote`. */
export type UsageSummary = z.infer<typeof usageModel> & {
  readonly remote?: readonly RemotePrefix[] | undefined;
};
