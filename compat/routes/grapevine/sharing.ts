import { errorText } from '../../../src/kernel/error-text.ts';
import type { Preview } from '../../../src/sharing/preview.ts';
import { getAcl, tableOfKey } from '../../../src/state/acl/values.ts';
import type { Command } from '../../../src/state/command.ts';
import { followProblem, sharedMax } from '../../../src/state/sharing/commands.ts';
import {
  aclFeed,
  allServices,
  copyId,
  feedText,
  followsOf,
  servicesFeed,
} from '../../../src/state/sharing/settings.ts';
import { sharesOf, type Feed } from '../../../src/state/sharing/settings.ts';
import { readGrants, Zones } from '../../../src/state/zones/zones.ts';
import type { Caller } from '../../acl/access-control.ts';
import { failure, json, withQuery, type ApiRequest, type Reply } from '../../wire/http.ts';
import { decodeJsonBody } from '../../wire/json-body.ts';
import { refusalReply } from '../../wire/refusal-reply.ts';
import type { RouteContext } from '../context.ts';
import { isOtherDatacenter, noPathToDatacenter } from '../datacenter.ts';
import { deferredReply } from '../deferred-reply.ts';
import { denied, lacks, needsOperator, refusalOf } from '../../acl/permissions.ts';
import type { Handler, Route } from '../route.ts';
import { copyRows, type CopyRow, type SharingPort } from './sharing-port.ts';
import { GoFields } from '../../wire/go-json.ts';

/** `GET /v1/grapevine/sharing`. */
export interface SharingView {
  readonly Datacenter: string;
  /** It has bootstrapped or imported ACLs. */
  readonly HasACLs: boolean;
  readonly Shares: {
    readonly Keys: readonly string[];
    readonly Services: readonly string[];
    readonly ACL: boolean;
  };
  readonly Copies: readonly CopyRow[];
}

/** What `PUT /v1/grapevine/sharing/follow` changes in one copy, or would change. */
export interface CopyChange {
  readonly Of: Feed['of'];
  readonly Prefix: string;
  /** Rows that are added or replaced. */
  readonly Written: number;
  /** Local entries that the home lacks, and the first of their names. */
  readonly Extra: number;
  readonly ExtraNames: readonly string[];
  /** Those of them that are tokens and become local ones. The others are deleted. */
  readonly MadeLocal: number;
  /** Local entries that have another value at home, and the first of their names. */
  readonly Differing: number;
  readonly DifferingNames: readonly string[];
}

const namesMax = 20;

function viewOf({ view, gateway, sharing }: RouteContext): SharingView {
  const { keys, services, acl } = sharesOf(view);
  const Shares = { Keys: keys, Services: services, ACL: acl };
  return {
    Datacenter: gateway.datacenter,
    HasACLs: getAcl(view, 'bootstrap', '') !== undefined,
    Shares,
    Copies: copyRows(view, sharing),
  };
}

type Work = (
  fields: GoFields,
  request: ApiRequest,
  context: RouteContext,
  sharing: SharingPort,
) => Promise<Reply>;

function changing(work: Work): Handler {
  return (request, context) => {
    const { sharing } = context;
    if (sharing === undefined || isOtherDatacenter(request, context))
      return deferredReply(noPathToDatacenter);
    const decoded = decodeJsonBody(request.body);
    if (!decoded.ok) return failure(400, `Request decode failed: ${decoded.error}`);
    return {
      kind: 'deferred',
      reply: work(new GoFields(decoded.value, 'Sharing'), request, context, sharing),
    };
  };
}

/** PUT /v1/grapevine/sharing/share — `Keys`, `Services` and `ACL` are shared from now on, or with `Stop` no longer. */
const shareRoute: Work = async (fields, { caller }, context, sharing) => {
  const [keys, services] = [fields.strings('Keys'), fields.strings('Services')];
  const [acl, stop] = [fields.bool('ACL'), fields.bool('Stop')];
  const refusal =
    bodyRefusal(fields, [...keys, ...services], acl) ??
    // Every service has its instances read, so only who could grant that may share all of them.
    lacksPermissions(caller, keys, acl || services.includes(allServices)) ??
    services
      .map((name) => (name === allServices ? undefined : lacks(caller, 'service', 'write', name)))
      .find(Boolean) ??
    (stop ? undefined : fleetRefusal(context, acl));
  if (refusal !== undefined) return refusal;
  if (acl && !stop && context.acl?.isOn !== true) {
    const migrates = 'During a migration, run "grapevine migrate finish" here first';
    return failure(
      409,
      `datacenter ${context.gateway.datacenter} has no ACLs of its own to share. ${migrates}`,
    );
  }
  return (
    (await refusedCommand(sharing, { kind: 'share', stop, keys, services, acl })) ?? json(viewOf(context))
  );
};

/** PUT /v1/grapevine/sharing/follow — starts copies from `Home`, or with `Stop` ends them. */
const followRoute: Work = async (fields, request, context, sharing) => {
  const home = fields.string('Home').toLowerCase();
  const [keys, acl, services] = [fields.strings('Keys'), fields.bool('ACL'), fields.bool('Services')];
  const [stop, isDryRun] = [fields.bool('Stop'), fields.bool('DryRun')];
  const options = { prunes: fields.bool('Prune'), makesLocal: fields.bool('MakeLocal') };
  const refusal =
    bodyRefusal(fields, keys, acl || services) ??
    (await followerRefusal(request, context, sharing, { home, keys, acl }));
  if (refusal !== undefined) return refusal;
  if (!/^[\w-]{1,64}$/.test(home) || home === context.gateway.datacenter) {
    return failure(400, `cannot follow ${JSON.stringify(home)}: name another datacenter`);
  }
  const feeds = [
    ...(acl ? [aclFeed] : []),
    ...[...new Set(keys)].map((prefix): Feed => ({ of: 'keys', prefix })),
    ...(services ? [servicesFeed] : []),
  ];
  if (stop && isDryRun)
    return failure(400, 'Stop and DryRun cannot be combined: stopping deletes no key and no ACL');
  if (stop) return (await refusedCommand(sharing, { kind: 'unfollow', home, feeds })) ?? json([]);
  const unfit = fleetRefusal(context, acl);
  if (unfit !== undefined) return unfit;
  const unconfirmed = await sharing.confirm();
  if (unconfirmed !== undefined) return failure(500, `No cluster leader: ${unconfirmed}`);
  const problem =
    (acl ? context.acl?.writeProblem() : undefined) ??
    followProblem(context.view, new Zones(readGrants(context.view)), { home, feeds });
  if (problem !== undefined) return failure(409, problem);
  let previews: readonly (Preview & { readonly feed: Feed })[];
  try {
    previews = await Promise.all(
      feeds.map(async (feed) => ({ feed, ...(await sharing.preview({ home, feed })) })),
    );
  } catch (error) {
    return failure(409, `cannot follow ${home}: ${errorText(error)}`);
  }
  const plans = previews.map((each) => planOf(context, home, each, options.makesLocal));
  const changes = plans.map(({ change }) => change);
  if (isDryRun) return json(changes);
  const loss = options.prunes ? undefined : plans.map((plan) => lossText(home, plan)).find(Boolean);
  if (loss !== undefined) return failure(409, loss);
  const command: Command = {
    kind: 'follow',
    home,
    feeds,
    cluster: previews[0]?.cluster ?? '',
    bootstraps: context.acl?.isOn === true,
    makeLocal: plans.flatMap(({ makeLocal }) => makeLocal),
  };
  return (await refusedCommand(sharing, command)) ?? json(changes);
};

interface Plan {
  /** The command starts the copy, or gives it another cluster as its home. */
  readonly isNew: boolean;
  readonly isOutdated: boolean;
  readonly change: CopyChange;
  readonly makeLocal: readonly string[];
}

function planOf(
  { view }: RouteContext,
  home: string,
  { feed, cluster, written, extra, differing, isOutdated }: Preview & { readonly feed: Feed },
  makesLocal: boolean,
): Plan {
  const existing = followsOf(view).find(({ id }) => id === copyId({ home, feed }));
  // Instances that an earlier copy has left are nobody's data.
  const lacking = feed.of === 'services' && existing === undefined ? [] : extra;
  // In a running copy, what the home lacks was deleted there a moment ago.
  const isNew = existing?.cluster !== cluster;
  const tokens =
    feed.of === 'acl' && makesLocal && isNew ? lacking.filter((key) => tableOfKey(key) === 'token') : [];
  const named = (keys: readonly string[]): readonly string[] =>
    keys.slice(0, namesMax).map((key) => key.replaceAll('\u0001', '/'));
  return {
    isNew,
    isOutdated,
    makeLocal: tokens.map((key) => key.slice('token/'.length)),
    change: {
      Of: feed.of,
      Prefix: feed.prefix,
      Written: written,
      Extra: lacking.length,
      ExtraNames: named(lacking),
      MadeLocal: tokens.length,
      Differing: differing.length,
      DifferingNames: named(differing),
    },
  };
}

/** Why a copy needs `-prune`; undefined if it destroys nothing of this datacenter. */
function lossText(home: string, { isNew, isOutdated, change }: Plan): string | undefined {
  const { Of, Prefix, Extra, ExtraNames, MadeLocal, Differing, DifferingNames } = change;
  const cannot = `cannot follow ${feedText({ of: Of, prefix: Prefix })} of ${home}`;
  const listed = (names: readonly string[], all: number): string =>
    `${names.slice(0, 5).join(', ')}${all > 5 ? `, and ${all - 5} more` : ''}`;
  const deletes = isNew && Extra > MadeLocal;
  const losses = [
    ...(deletes ? [`it lacks ${listed(ExtraNames, Extra)}, which the copy would delete here`] : []),
    ...(Differing > 0
      ? [`it has other values for ${listed(DifferingNames, Differing)}, which the copy would overwrite here`]
      : []),
  ];
  if (losses.length === 0) {
    return isOutdated
      ? `${cannot}: they were written in this datacenter during the comparison. Stop their writers, and try again`
      : undefined;
  }
  const keep = Of === 'acl' && deletes ? ', and -make-local to keep the tokens as local ones' : '';
  return `${cannot}: ${losses.join('; ')}. Pass -prune to give up these local entries${keep}`;
}

function bodyRefusal(fields: GoFields, names: readonly string[], hasMore: boolean): Reply | undefined {
  if (fields.problem !== undefined) return failure(400, `Request decode failed: ${fields.problem}`);
  if (names.length === 0 && !hasMore) return failure(400, 'name keys, services or the ACLs');
  if (names.length > sharedMax - 2)
    return failure(400, `name at most ${sharedMax - 2} prefixes and services`);
  const isBad = names.some(
    (name) => name === '' || name.length > 1024 || name.startsWith('/') || /\p{Cc}/u.test(name),
  );
  return isBad
    ? failure(400, 'a prefix or service has 1 to 1024 printable characters, and does not begin with "/"')
    : undefined;
}

function lacksPermissions(
  caller: Caller,
  keys: readonly string[],
  needsAclWrite: boolean,
): Reply | undefined {
  if (needsAclWrite && !caller.permissions.allowsPlain('acl', 'write')) return denied(caller, 'acl', 'write');
  const prefix = keys.find((each) => !caller.permissions.allowsKeyTree(each));
  return prefix === undefined ? undefined : denied(caller, 'key', 'write', prefix);
}

/** A new secondary has no token yet. It asks its primary whether the caller may have it follow the primary's ACLs. */
async function followerRefusal(
  request: ApiRequest,
  context: RouteContext,
  sharing: SharingPort,
  { home, keys, acl }: { readonly home: string; readonly keys: readonly string[]; readonly acl: boolean },
): Promise<Reply | undefined> {
  const { caller } = request;
  const refusal = refusalOf(caller) ?? needsOperator(request, context) ?? lacksPermissions(caller, keys, acl);
  const isUnclaimed =
    context.acl?.isOn === true && context.acl.isComplete && !getAcl(context.view, 'bootstrap', '');
  if (refusal === undefined || !isUnclaimed || !acl || keys.length > 0) return refusal;
  // Without another primary anybody may bootstrap this datacenter, so no home is trusted less than that.
  const { datacenter, primaryDatacenter = datacenter } = context.gateway;
  if (primaryDatacenter !== datacenter && primaryDatacenter !== home) return refusal;
  const questions = ['operator', 'acl'].map((Resource) => ({ Resource, Access: 'write' }));
  const body = new TextEncoder().encode(JSON.stringify(questions));
  try {
    const question = {
      ...withQuery(request, 'dc', home),
      method: 'POST' as const,
      path: '/v1/internal/acl/authorize',
      body,
    };
    const reply = await sharing.ask(home, question);
    const answers =
      reply.status === 200 && typeof reply.body !== 'string' ? decodeJsonBody(reply.body) : undefined;
    const allowed = answers?.ok === true && Array.isArray(answers.value) ? answers.value : [];
    const isAllowed =
      allowed.filter((each) => new GoFields(each, 'Answer').bool('Allow')).length === questions.length;
    return isAllowed
      ? undefined
      : failure(403, `Permission denied: the token needs operator:write and acl:write in ${home}`);
  } catch (error) {
    return failure(500, `cannot check the token in ${home}: ${errorText(error)}`);
  }
}

/** Without encryption, anybody on the WAN could send tokens. */
function fleetRefusal({ agent }: RouteContext, isOfAcls: boolean): Reply | undefined {
  if (isOfAcls && agent.fleet.keyring === undefined) {
    return failure(
      409,
      'ACLs cross the WAN only over encrypted gossip: give the gateways of all datacenters one key with -encrypt',
    );
  }
  return undefined;
}

async function refusedCommand(sharing: SharingPort, command: Command): Promise<Reply | undefined> {
  const outcome = await sharing.propose(command);
  return outcome.kind === 'refused' || outcome.kind === 'not-owned' ? refusalReply(outcome) : undefined;
}

const own = { common: 'dc', state: 'differs', sameOriginOnly: true } as const satisfies Partial<Route>;
const note = "Grapevine's own, not Consul's: for `grapevine share` and `grapevine follow`.";

export const sharingRoutes: readonly Route[] = [
  {
    path: '/v1/grapevine/sharing',
    methods: { GET: ({ query }, context) => deferredReply(json(viewOf(context), query.has('pretty'))) },
    guard: needsOperator,
    ...own,
    note,
  },
  {
    path: '/v1/grapevine/sharing/share',
    methods: { PUT: changing(shareRoute) },
    guard: needsOperator,
    ...own,
    note,
  },
  {
    path: '/v1/grapevine/sharing/follow',
    methods: { PUT: changing(followRoute) },
    ignoresToken: true,
    ...own,
    note,
  },
];
