import { readsCatalog } from '../../../compat/acl/permissions.ts';
import { z } from 'zod';
import type { Caller } from '../../../compat/acl/access-control.ts';
import type { Report } from '../../report/model.ts';
import type { PartContext } from '../../ports/parts.ts';

// What a report shows of keys and clients depends on the token that asks for it.

const tokenSchema = z.object({ Description: z.string() });
const tokensMax = 50;
const waitMs = 2_000;

/** Whether a caller may see the name of a key. Names of catalog entries do not tell their service, so they need every permission. */
export function mayRead(caller: Caller, of: string, name: string): boolean {
  return of === 'kv' ? caller.permissions.allows('key', name, 'read') : readsCatalog(caller);
}

/** The descriptions of tokens by accessor id, for a caller with `acl:read`. Descriptions that Consul does not give in time are left out. */
export async function tokenDescriptions(
  { consul }: PartContext,
  caller: Caller,
  accessors: readonly string[],
): Promise<ReadonlyMap<string, string>> {
  const descriptions = new Map<string, string>();
  if (consul === undefined || !caller.permissions.allowsPlain('acl', 'read')) return descriptions;
  const asked = {
    method: 'GET',
    signal: AbortSignal.timeout(waitMs),
  } as const;
  const describe = async (accessor: string): Promise<void> => {
    const answer = await consul.ask({ ...asked, path: `/v1/acl/token/${encodeURIComponent(accessor)}` });
    if (answer.kind === 'answer' && answer.status === 200)
      descriptions.set(accessor, tokenSchema.parse(JSON.parse(answer.body.toString())).Description);
  };
  await Promise.allSettled([...new Set(accessors)].filter(Boolean).slice(0, tokensMax).map(describe));
  return descriptions;
}

export async function withDescriptions(
  context: PartContext,
  caller: Caller,
  report: Report,
): Promise<Report> {
  const { differences = [] } = report;
  const accessors = differences.flatMap(({ clients }) => clients.map(({ accessor }) => accessor));
  const descriptions = await tokenDescriptions(context, caller, accessors);
  return {
    ...report,
    differences: differences.map((each) => ({
      ...each,
      clients: each.clients.map((client) => ({ ...client, description: descriptions.get(client.accessor) })),
    })),
  };
}
