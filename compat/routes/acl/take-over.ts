import type { AclTakeOver } from '../../../src/state/acl/commands.ts';
import type { AclGrants } from '../../../src/state/acl/values.ts';
import { authorityOf, clientRules } from '../../../src/state/migration/phases.ts';
import { migrationSource, phaseRules } from '../../../src/state/migration/rules.ts';
import { canonicalSessionId } from '../../../src/state/sessions/id.ts';
import { GoFields, renderJson } from '../../wire/go-json.ts';
import { parseGoTime } from '../../wire/go-time.ts';
import { failure, json, type ApiRequest, type Reply } from '../../wire/http.ts';
import { decodeJsonBody } from '../../wire/json-body.ts';
import { atServer } from './at-server.ts';
import { changing, refusedWrite } from './common.ts';
import { accessorOf, bindingRuleOf, itemsOf, methodFieldsOf, tokenNameOf } from '../../acl/decode-entries.ts';
import type { AclPort } from './acl-port.ts';
import type { RouteContext } from '../context.ts';
import { needsAclWrite } from '../../acl/permissions.ts';
import type { Route } from '../route.ts';

/** Room for a thousand tokens with long descriptions. */
const partBytesMax = 8 * 1024 * 1024;

const removable = [
  ['Policies', 'policy'],
  ['Roles', 'role'],
  ['Tokens', 'token'],
  ['AuthMethods', 'auth-method'],
  ['BindingRules', 'binding-rule'],
] as const;

/**
 * PUT /v1/grapevine/acl/take-over — one part of a Consul's access control lists, as that Consul's API returns them. With `DryRun` it only
 * says whether they can be taken over.
 */
async function takeOverRoute(request: ApiRequest, context: RouteContext, acl: AclPort): Promise<Reply> {
  const decoded = decodeJsonBody(request.body);
  if (!decoded.ok) return failure(400, `Request decode failed: ${decoded.error}`);
  const fields = new GoFields(decoded.value, 'TakeOver');
  const pauseId = fields.string('Pause');
  const removed = removable.flatMap(([list, table]) =>
    fields.strings(`Removed${list}`).map((id) => ({ table, id })),
  );
  const part: AclTakeOver = {
    kind: 'acl-take-over',
    isFirst: fields.bool('First'),
    isLast: fields.bool('Last'),
    ...(pauseId !== '' && { pauseId }),
    ...(fields.raw('Total') !== undefined && { total: fields.int('Total') }),
    ...(removed.length > 0 && { removed }),
    policies: itemsOf(fields, 'Policies', (item) => ({
      ...named(item),
      rules: item.string('Rules'),
      datacenters: item.strings('Datacenters'),
    })),
    roles: itemsOf(fields, 'Roles', (item) => ({ ...named(item), ...grantsOf(item) })),
    tokens: itemsOf(fields, 'Tokens', tokenOf),
    methods: itemsOf(fields, 'AuthMethods', (item) => ({
      name: item.string('Name'),
      ...methodFieldsOf(item),
      config: renderJson(item.raw('Config') ?? {}),
    })),
    rules: itemsOf(fields, 'BindingRules', bindingRuleOf),
  };
  if (fields.problem !== undefined) return failure(400, `Request decode failed: ${fields.problem}`);
  const problem = notYet(context, acl) ?? acl.writeProblem();
  if (problem !== undefined) return failure(409, problem);
  if (fields.bool('DryRun'))
    return json({ Datacenter: context.gateway.datacenter, KeyListPolicy: acl.keyListPolicy });
  return (await refusedWrite(acl, part)) ?? json({});
}

/** Why Consul's lists must count on. */
function notYet({ view }: RouteContext, acl: AclPort): string | undefined {
  if (acl.isOn) return 'this fleet has access control lists of its own already';
  const undecided = clientRules(phaseRules(view)).find(({ phase }) => authorityOf(phase) === 'source');
  if (undecided !== undefined) {
    const what = undecided.of === 'catalog' ? 'the catalog' : JSON.stringify(undecided.prefix);
    return `ACLs are migrated last: Consul still owns ${what}, which is in ${undecided.phase}`;
  }
  const policy = migrationSource(view)?.acl;
  return (policy === 'allow' || policy === 'deny') && policy !== acl.defaultPolicy
    ? `Consul's default policy is ${policy}, and that of these gateways is ${acl.defaultPolicy}: set acl { ` +
        `default_policy = "${policy}" } at all of them`
    : undefined;
}

function named(item: GoFields): { readonly id: string; readonly name: string; readonly description: string } {
  return {
    id: canonicalSessionId(item.string('ID')),
    name: item.string('Name'),
    description: item.string('Description'),
  };
}

function tokenOf(item: GoFields): AclTakeOver['tokens'][number] {
  const expirationTime = item.string('ExpirationTime');
  const legacyRules = item.string('Rules');
  const expiresMs = expirationTime === '' ? 0 : parseGoTime(expirationTime);
  if (expiresMs === undefined) item.fail(`cannot parse ExpirationTime ${JSON.stringify(expirationTime)}`);
  return {
    ...accessorOf(item.string('AccessorID')),
    ...tokenNameOf(item.string('Name')),
    secretId: item.string('SecretID'),
    description: item.string('Description'),
    ...grantsOf(item),
    roles: idsOf(item, 'Roles'),
    local: item.bool('Local'),
    authMethod: item.string('AuthMethod'),
    createTime: item.string('CreateTime'),
    expirationTime,
    expiresMs: expiresMs ?? 0,
    legacyType: legacyRules === '' ? '' : 'client',
    legacyRules,
  };
}

function idsOf(item: GoFields, name: string): readonly string[] {
  return itemsOf(item, name, (link) => canonicalSessionId(link.string('ID')));
}

function grantsOf(item: GoFields): AclGrants {
  return {
    policies: idsOf(item, 'Policies'),
    serviceIdentities: itemsOf(item, 'ServiceIdentities', (one) => ({
      name: one.string('ServiceName'),
      datacenters: one.strings('Datacenters'),
    })),
    nodeIdentities: itemsOf(item, 'NodeIdentities', (one) => ({
      name: one.string('NodeName'),
      datacenter: one.string('Datacenter'),
    })),
    templatedPolicies: itemsOf(item, 'TemplatedPolicies', (one) => ({
      template: one.string('TemplateName'),
      datacenters: one.strings('Datacenters'),
      name: one.object('TemplateVariables', 'TemplateVariables')?.string('Name') ?? '',
    })),
  };
}

const routes: readonly Route[] = [
  {
    path: '/v1/grapevine/acl/take-over',
    methods: { PUT: changing(takeOverRoute) },
    guard: needsAclWrite,
    bodyBytesMax: () => partBytesMax,
    sameOriginOnly: true,
    common: 'none',
    state: 'differs',
    note: "Grapevine's own: for `grapevine migrate acl`.",
  },
];

export const aclTakeOverRoutes = routes.map(atServer);
