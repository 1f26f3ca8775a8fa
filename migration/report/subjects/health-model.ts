import { z } from 'zod';
import { count, type Immutable, time } from '../model-values.ts';

/** The most rows in each list of `health`. The latest failures are kept. */
export const healthRowsMax = 2000;

const named = z
  .object({
    id: z.string().describe('An HMAC, as in `subjects`.'),
    name: z.string().optional().describe('Left out: not revealed.'),
  })
  .meta({ id: 'named' });

const failure = {
  host: named,
  since: time.describe("The last change of the critical check in the gateway's copy."),
  isInMaintenance: z.boolean(),
};

const instance = z.object({
  ...failure,
  id: z.string(),
  service: named,
  registeredAt: time,
  hasCriticalCheck: z.boolean().optional().describe("Of its own, and not only its node's."),
  passing: count.describe("The service's instances that pass."),
  of: count,
});

export const healthModel = z
  .object({
    failedHosts: z.array(z.object({ ...failure, services: z.array(named).describe('At most 20.') })),
    criticalInstances: z.array(instance).describe('Without those of failed hosts.'),
    warningInstances: z.array(instance).optional().describe('They are missing from `?passing` too.'),
    hosts: z
      .array(z.object({ host: named, services: z.array(named), swappedAt: time.optional() }))
      .optional()
      .describe('Left out: the catalog has more than 20,000 nodes or instances.'),
    locks: z
      .array(z.object({ host: z.string(), key: z.string() }))
      .describe(
        'By the id of the host whose session holds it. A key that is not revealed is cut to its first segment.',
      ),
    omitted: count.describe('Older failures for which the lists had no room.'),
  })
  .meta({
    id: 'health',
    description: 'Of all hosts, swapped or not, when the report was made. It needs the copy of the catalog.',
  });

export type Health = Immutable<z.infer<typeof healthModel>>;
