import { forwardedCommand, type ForwardedCommand } from '../node/requests/command-schema.ts';
import { isDigestOnly } from '../state/acl/secrets.ts';
import { aclKey, anonymousSecret, anonymousTokenId, tableOfKey } from '../state/acl/values.ts';
import type { AclPolicy, AclRole, AclToken } from '../state/acl/values.ts';
import { keySeparator } from '../state/catalog/key.ts';
import { Kind } from '../state/kinds.ts';
import { instanceKey, type SharedInstance } from '../state/sharing/copied-services.ts';
import { isGlobalAcl } from '../state/sharing/in-copy.ts';
import { covers, type Feed, type HomeFacts } from '../state/sharing/settings.ts';
import type { ReadView } from '../state/store.ts';
import { recordProblem } from '../state/validate-record.ts';
import { decodeKv, decodeValue, encodeValue } from '../state/values.ts';
import { nameCharsMax } from '../state/write-limits.ts';
import { isPlainMessagePack } from '../wire/plain-messagepack.ts';
import type { FeedRow } from './messages.ts';

// A follower trusts no row. A row that passes these checks can be read by all code, and is accepted by all gateways of this datacenter.

export interface RowLimits {
  /** `limits.kv_max_value_size` of this datacenter. */
  readonly valueBytesMax: number;
}

/** The greatest size of a policy, role, token or instance. */
const rowBytesMax = 1024 * 1024;

/** What is wrong with a row; undefined if it may be written. */
export function rowProblem(
  view: ReadView,
  { feed, facts, valueBytesMax }: RowLimits & { readonly feed: Feed; readonly facts: HomeFacts },
  row: FeedRow,
): string | undefined {
  if (row.key.length > nameCharsMax) return `its name has more than ${nameCharsMax} characters`;
  if (!isPlainMessagePack(row.value)) return 'it is not MessagePack';
  try {
    if (feed.of === 'keys') return keyProblem(feed.prefix, row, valueBytesMax);
    if (row.value.length > rowBytesMax) return `it has more than ${rowBytesMax} bytes`;
    return feed.of === 'acl' ? aclProblem(view, row) : instanceProblem(facts, row);
  } catch {
    return 'it is malformed';
  }
}

/** The keys of the policies and roles that a valid row links to. */
export function linksOf({ of }: Feed, { key, value }: FeedRow): readonly string[] {
  if (of !== 'acl' || tableOfKey(key) === 'policy') return [];
  const { policies, roles = [] } = decodeValue<AclRole & Partial<Pick<AclToken, 'roles'>>>(value);
  return [...policies.map((id) => aclKey('policy', id)), ...roles.map((id) => aclKey('role', id))];
}

/** Whether other rows may link to this one. */
export function isLinkTarget({ of }: Feed, key: string): boolean {
  return of === 'acl' && tableOfKey(key) !== 'token';
}

const notAsked = 'it was not asked for';

function keyProblem(prefix: string, { key, value }: FeedRow, valueBytesMax: number): string | undefined {
  if (!key.startsWith(prefix)) return notAsked;
  const problem = formProblem(Kind.kv, key, value);
  if (problem !== undefined) return problem;
  const kv = decodeKv(value);
  if (kv.session !== '') return 'it is locked';
  const isTooLarge = kv.value.length > valueBytesMax || value.length > valueBytesMax + 64;
  return isTooLarge ? `its value has more than ${valueBytesMax} bytes (limits.kv_max_value_size)` : undefined;
}

function aclProblem(view: ReadView, { key, value }: FeedRow): string | undefined {
  const problem = formProblem(Kind.acl, key, value);
  if (problem !== undefined) return problem;
  if (!isGlobalAcl(key, value)) return notAsked;
  const table = tableOfKey(key) as 'policy' | 'role' | 'token';
  const entry = decodeValue<AclPolicy & AclRole & AclToken>(value);
  const only = (wanted: string): (typeof entry)[] => (table === wanted ? [entry] : []);
  const lists = {
    policies: only('policy'),
    roles: only('role'),
    tokens: only('token'),
    methods: [],
    rules: [],
  };
  checkFields({ kind: 'acl-take-over', isFirst: false, isLast: false, ...lists });
  if (key !== aclKey(table, table === 'token' ? entry.accessorId : entry.id)) return 'its id is not its key';
  if (table !== 'token') return undefined;
  const isAnonymous = entry.accessorId === anonymousTokenId && entry.secretId === anonymousSecret;
  if (!isAnonymous && !isDigestOnly(entry.secretId)) return 'its secret is not a digest';
  const existing = view.get(Kind.acl, key)?.value;
  return existing && !isGlobalAcl(key, existing) ? 'a local token has its accessor id' : undefined;
}

function instanceProblem({ services }: HomeFacts, { key, value }: FeedRow): string | undefined {
  const { node, service, checks } = decodeValue<SharedInstance>(value);
  const problem = [
    formProblem(Kind.node, key, encodeValue(node)),
    formProblem(Kind.service, key, encodeValue(service)),
    ...checks.map((check) => formProblem(Kind.check, key, encodeValue(check))),
  ].find((each) => each !== undefined);
  if (problem !== undefined) return problem;
  checkFields({ kind: 'catalog-register', node, service, checks, skipNodeUpdate: false });
  // Responses contain these texts as they are.
  for (const text of [node.locality ?? '', service.extra, ...checks.map(({ definition }) => definition)]) {
    if (text !== '' && (!text.startsWith('{') || typeof JSON.parse(text) !== 'object'))
      return 'it is malformed';
  }
  if (key !== instanceKey(service) || service.service.includes(keySeparator)) return 'its id is not its key';
  return covers(services, service.service) ? undefined : notAsked;
}

function formProblem(kind: Kind, key: string, value: Uint8Array): string | undefined {
  return recordProblem({ kind, key, value, ix: null, term: 0, timeline: 0, stamp: 0, born: 0 });
}

/** Checks every field as if a gateway of this datacenter had forwarded it. @throws if one is malformed */
function checkFields(command: ForwardedCommand): void {
  forwardedCommand.unpack(forwardedCommand.pack(command), 'row');
}
