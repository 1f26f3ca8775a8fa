import { plural } from '../../compat/text/format.ts';
import { z } from 'zod';
import { StartupError } from '../../src/kernel/startup-error.ts';
import type { Api } from '../../compat/client/api.ts';

/** As deploy/fleet/policies/migration.hcl. In place, `operator:write` lets a server hand over Consul's leadership before its restart. */
export function migrationRules(isInPlace: boolean, readsSecrets = false): string {
  return [
    ...['key', 'node', 'service', 'session', 'query'].map((each) => `${each}_prefix "" { policy = "write" }`),
    ...['agent', 'event'].map((each) => `${each}_prefix "" { policy = "read" }`),
    `operator = "${isInPlace ? 'write' : 'read'}"`,
    `acl = "${readsSecrets ? 'write' : 'read'}"`,
  ].join('\n');
}

const Description = 'Grapevine migration token: delete it after "grapevine migrate finish"';
const named = z.object({ ID: z.string(), Name: z.string() });
const listedToken = z.object({
  AccessorID: z.string(),
  Description: z.string(),
  Policies: z.array(named).nullish(),
});
const queriesForm = z
  .array(z.object({ Name: z.string(), Token: z.string(), Template: z.object({ Type: z.string() }) }))
  .nullable();
const tokenForm = z.object({ AccessorID: z.string(), SecretID: z.string() });

/** Creates the policy and the token, unless an earlier run has. `line`: for the operator, without the secret. @throws StartupError */
export async function ensureMigrationToken(
  consul: Api,
  isInPlace: boolean,
  datacenters: readonly string[],
): Promise<{ readonly secret: string; readonly accessor: string; readonly line: string }> {
  const lists = await Promise.all(
    datacenters.map((name) => consul.checked(`/v1/query?dc=${encodeURIComponent(name)}`, queriesForm)),
  );
  const guarded = lists
    .flatMap((list) => list ?? [])
    .filter((query) => query.Token !== '' || (query.Name === '' && query.Template.Type === '')).length;
  const Name = `grapevine-migration${isInPlace ? '-in-place' : ''}${guarded > 0 ? '-queries' : ''}`;
  const Rules = migrationRules(isInPlace, guarded > 0);
  const why = ` It has acl:write, without which Consul hides ${plural(guarded, 'prepared query that holds', 'prepared queries that hold')} a token or no name. Guard it as a management token.`;
  const policy = (await consul.checked('/v1/acl/policies', z.array(named))).find(
    (each) => each.Name === Name,
  );
  const stored =
    policy && (await consul.checked(`/v1/acl/policy/${policy.ID}`, z.object({ Rules: z.string() })));
  if (stored !== undefined && stored.Rules !== Rules)
    throw new StartupError(`Consul has a policy ${Name} with other rules: rename or delete it`);
  const { ID } = policy ?? (await consul.checked('/v1/acl/policy', named, { Name, Rules }));
  const earlier = (
    await consul.checked(`/v1/acl/tokens?policy=${ID}`, z.array(listedToken).nullable())
  )?.find((each) => each.Description === Description && each.Policies?.length === 1);
  const { AccessorID, SecretID } = await (earlier === undefined
    ? consul.checked('/v1/acl/token', tokenForm, { Description, Policies: [{ ID }] })
    : consul.checked(`/v1/acl/token/${earlier.AccessorID}`, tokenForm));
  if (SecretID === '<hidden>') throw new StartupError('this command needs a token with acl:write');
  return {
    secret: SecretID,
    accessor: AccessorID,
    line: `${earlier ? 'Found' : 'Created'} the migration token ${AccessorID}, with the policy ${Name}.${guarded > 0 ? why : ''}`,
  };
}
