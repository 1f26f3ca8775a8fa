import { sortedUnique } from '../../kernel/utf8-order.ts';
import { aclIndex, aclKey, getAcl, listAcl, tableOfKey } from '../acl/values.ts';
import type { AclPolicy, AclToken } from '../acl/values.ts';
import { keySeparator } from '../catalog/key.ts';
import { Kind } from '../kinds.ts';
import { authorityOf } from '../migration/phases.ts';
import { phaseRules, PhaseTable } from '../migration/rules.ts';
import { refused, type Refusal } from '../refusal.ts';
import type { ReadView } from '../store.ts';
import { decodeValue, encodeValue } from '../values.ts';
import type { WriteScope } from '../write-scope.ts';
import type { Zones } from '../zones/zones.ts';
import { copiedServicesPrefix } from './copied-services.ts';
import { isGlobalAcl } from './in-copy.ts';
import {
  allServices,
  copyId,
  feedText,
  followKey,
  followOfServices,
  overlap,
  readFollows,
  sharesKey,
  sharesOf,
  type Feed,
  type Follow,
  type HomeFacts,
  type Progress,
  type Shares,
} from './settings.ts';

// The owner of the root zone carries out all of these.

/** Adds to what this datacenter shares, or with `stop` takes from it. */
export interface ShareCommand extends Shares {
  readonly kind: 'share';
  readonly stop: boolean;
}

/** Starts copies, or accepts another cluster as their home. */
export interface FollowCommand extends Pick<Follow, 'home' | 'cluster' | 'bootstraps'> {
  readonly kind: 'follow';
  readonly feeds: readonly Feed[];
  /** Accessor ids of global tokens that become local ones, so that the copy does not delete them. */
  readonly makeLocal: readonly string[];
}

/** Ends copies. Their keys and ACLs stay, and become this datacenter's own. */
export interface UnfollowCommand {
  readonly kind: 'unfollow';
  readonly home: string;
  readonly feeds: readonly Feed[];
}

/** A row of a feed. `null` deletes it. */
export interface FeedChange {
  readonly key: string;
  readonly value: Uint8Array | null;
}

/** Writes rows that the follower has checked. They get this datacenter's stamps and terms, like any write. */
export interface CopyWrite extends Pick<Follow, 'home' | 'feed' | 'cluster'> {
  readonly kind: 'copy-write';
  readonly changes: readonly FeedChange[];
  /** Replaces `Follow.facts`. */
  readonly facts?: HomeFacts;
}

export interface CopyAges {
  readonly kind: 'copy-ages';
  readonly progress: Progress;
}

/** Deletes these registers of copied services, unless their home is still followed. */
export interface CopySweep {
  readonly kind: 'copy-sweep';
  readonly keys: readonly string[];
}

export type SharingCommand =
  | ShareCommand
  | FollowCommand
  | UnfollowCommand
  | CopyWrite
  | CopyAges
  | CopySweep;

type Outcome = { readonly kind: 'catalog' } | Refusal;

const done: Outcome = { kind: 'catalog' };

/** Prefixes and services that one datacenter shares, and copies that it follows. */
export const sharedMax = 1000;

export function applySharingCommand(scope: WriteScope, zones: Zones, command: SharingCommand): Outcome {
  switch (command.kind) {
    case 'share':
      return share(scope, command);
    case 'follow':
      return follow(scope, zones, command);
    case 'unfollow':
      return unfollow(scope, command);
    case 'copy-write':
      return writeCopy(scope, zones, command);
    case 'copy-ages':
      scope.put(Kind.copyAges, '', encodeValue(command.progress));
      return done;
    case 'copy-sweep':
      for (const key of command.keys) if (isLeftOver(scope.view, key)) scope.delete(Kind.copiedService, key);
      return done;
  }
}

/** Whether a register of a copied service belongs to a copy that has ended. */
export function isLeftOver(view: ReadView, key: string): boolean {
  return followOfServices(view, key.slice(0, key.indexOf(keySeparator))) === undefined;
}

function share(scope: WriteScope, { stop, ...given }: ShareCommand): Outcome {
  const existing = sharesOf(scope.view);
  const services = given.services.map((name) => name.toLowerCase());
  if (stop) {
    const isAll = services.includes(allServices);
    const unknown =
      given.keys.find((prefix) => !existing.keys.includes(prefix)) ??
      services.find((name) => !isAll && !existing.services.includes(name));
    if (unknown !== undefined) {
      return refused(
        `${JSON.stringify(unknown)} is not shared by that name: "grapevine share" lists what is`,
        404,
      );
    }
    return putShares(scope, {
      keys: existing.keys.filter((prefix) => !given.keys.includes(prefix)),
      services: existing.services.filter((name) => !isAll && !services.includes(name)),
      acl: existing.acl && !given.acl,
    });
  }
  const copy = readFollows(scope.view).find(({ feed }) => isShared(given, feed));
  if (copy !== undefined) {
    const what = `${feedText(copy.feed)} are a copy from datacenter ${copy.home}`;
    return refused(`${what}, and copies are not shared on: follow ${copy.home} directly`, 409);
  }
  return putShares(scope, {
    keys: sortedUnique([...existing.keys, ...given.keys]),
    services: sortedUnique([...existing.services, ...services]),
    acl: existing.acl || given.acl,
  });
}

function putShares(scope: WriteScope, shares: Shares): Outcome {
  if (shares.keys.length + shares.services.length > sharedMax) {
    return refused(
      `at most ${sharedMax} prefixes and services can be shared: use a shorter prefix, or -services`,
      409,
    );
  }
  scope.put(Kind.sharing, sharesKey, encodeValue(shares));
  return done;
}

/** Whether a copy of this feed would lie where shared rows are. Copied services have a place of their own. */
function isShared({ keys, acl }: Shares, { of, prefix }: Feed): boolean {
  return of === 'acl' ? acl : of === 'keys' && keys.some((each) => overlap(each, prefix));
}

/** Why these feeds cannot be followed; undefined if they can. */
export function followProblem(
  view: ReadView,
  zones: Zones,
  { home, feeds }: Pick<FollowCommand, 'home' | 'feeds'>,
): string | undefined {
  const existing = readFollows(view);
  const all: Pick<Follow, 'home' | 'feed'>[] = [...existing, ...feeds.map((feed) => ({ home, feed }))];
  if (new Set(all.map(copyId)).size > sharedMax) return `a datacenter follows at most ${sharedMax} copies`;
  for (const feed of feeds) {
    if (feed.of === 'services') continue;
    const cannot = `cannot follow ${feedText(feed)} of ${home}`;
    if (isShared(sharesOf(view), feed)) {
      return `${cannot}: this datacenter shares them itself. Run "grapevine share -stop" first`;
    }
    const id = copyId({ home, feed });
    const other = all.find(
      (each) => each.feed.of === feed.of && overlap(each.feed.prefix, feed.prefix) && copyId(each) !== id,
    );
    if (other !== undefined) {
      return `${cannot}: that overlaps ${feedText(other.feed)} of ${other.home}, and a copy has one home`;
    }
    const problem = feed.of === 'keys' ? prefixProblem(view, zones, feed.prefix) : undefined;
    if (problem !== undefined) return `${cannot}: ${problem}`;
    const isNew = !existing.some((each) => each.id === id);
    const locked = feed.of === 'keys' && isNew ? lockedKeys(view, feed.prefix) : 0;
    if (locked > 0) {
      return (
        `${cannot}: sessions of this datacenter hold locks on ${locked} of them, and a copy has no locks. ` +
        `Follow a prefix without locks, or stop their holders first: "grapevine kv get -recurse -detailed" shows the sessions`
      );
    }
  }
  return undefined;
}

function lockedKeys(view: ReadView, prefix: string): number {
  return [...view.indexed(Kind.kv)].filter(({ key }) => key.startsWith(prefix)).length;
}

/** Why the owner of the root zone cannot write all keys with this prefix. */
function prefixProblem(view: ReadView, zones: Zones, prefix: string): string | undefined {
  const rule = new PhaseTable(phaseRules(view))
    .under(prefix)
    .find(({ phase }) => authorityOf(phase) === 'source');
  if (rule !== undefined) return `Consul still owns them (phase ${rule.phase}). Cut them over first`;
  const root = zones.get('')?.value.ownerId;
  const zone = zones.under(prefix).find(({ value }) => value.ownerId !== root)?.value;
  return (
    zone &&
    `the zone ${JSON.stringify(zone.prefix)} has another owner than the root zone. Delegate it to that one`
  );
}

function follow(scope: WriteScope, zones: Zones, command: FollowCommand): Outcome {
  const { home, cluster, bootstraps, feeds, makeLocal } = command;
  const problem = followProblem(scope.view, zones, command);
  if (problem !== undefined) return refused(problem, 409);
  for (const id of makeLocal) {
    const token = getAcl(scope.view, 'token', id);
    if (token !== undefined) putAcl(scope, token.row.key, encodeValue({ ...token.value, local: true }));
  }
  for (const feed of feeds) {
    const facts = storedFollow(scope, { home, feed })?.facts ?? null;
    putFollow(scope, { home, feed, cluster, bootstraps, facts });
  }
  return done;
}

function unfollow(scope: WriteScope, { home, feeds }: UnfollowCommand): Outcome {
  const unknown = feeds.find((feed) => storedFollow(scope, { home, feed }) === undefined);
  if (unknown !== undefined) {
    const what = `${feedText(unknown)} of ${home}`;
    return refused(`this datacenter does not follow ${what}: "grapevine follow" lists its copies`, 404);
  }
  for (const feed of feeds) scope.delete(Kind.sharing, followKey(copyId({ home, feed })));
  return done;
}

function storedFollow({ view }: WriteScope, copy: Pick<Follow, 'home' | 'feed'>): Follow | undefined {
  const value = view.get(Kind.sharing, followKey(copyId(copy)))?.value;
  return value ? decodeValue<Follow>(value) : undefined;
}

function putFollow(scope: WriteScope, value: Follow): void {
  scope.put(Kind.sharing, followKey(copyId(value)), encodeValue(value));
}

function writeCopy(scope: WriteScope, zones: Zones, command: CopyWrite): Outcome {
  const { home, feed, changes, facts } = command;
  const existing = storedFollow(scope, command);
  if (existing?.cluster !== command.cluster) return refused('the copy has ended', 409);
  const problem = feed.of === 'keys' ? prefixProblem(scope.view, zones, feed.prefix) : undefined;
  if (problem !== undefined) return refused(problem, 409);
  if (feed.of === 'keys' && !changes.every(({ key }) => scope.mayWrite(Kind.kv, key))) {
    return refused('the handoff of their zone is in progress', 409);
  }
  if (feed.of === 'acl') {
    writeAcls(scope, changes);
  } else {
    const [kind, before] =
      feed.of === 'keys' ? [Kind.kv, ''] : [Kind.copiedService, copiedServicesPrefix(home)];
    for (const { key, value } of changes) {
      if (value === null) scope.delete(kind, before + key);
      else scope.put(kind, before + key, value);
    }
  }
  if (facts === undefined) return done;
  putFollow(scope, { ...existing, facts });
  if (feed.of === 'acl' && existing.bootstraps && getAcl(scope.view, 'bootstrap', '') === undefined) {
    scope.put(Kind.acl, aclKey('bootstrap', ''), encodeValue({ accessorId: '' }));
  }
  return done;
}

function writeAcls(scope: WriteScope, changes: readonly FeedChange[]): void {
  const unlinked = new Set<string>();
  for (const { key, value } of changes) {
    const existing = scope.view.get(Kind.acl, key)?.value;
    // A local token has taken this accessor id since the follower looked.
    if (existing && !isGlobalAcl(key, existing)) continue;
    if (value !== null) putAcl(scope, key, value);
    else if (scope.delete(Kind.acl, key) && tableOfKey(key) !== 'token') unlinked.add(key);
  }
  if (unlinked.size === 0) return;
  // The home has unlinked its own tokens.
  for (const { row, value } of listAcl(scope.view, 'token')) {
    if (!value.local) continue;
    const policies = value.policies.filter((id) => !unlinked.has(aclKey('policy', id)));
    const roles = value.roles.filter((id) => !unlinked.has(aclKey('role', id)));
    putAcl(scope, row.key, encodeValue({ ...value, policies, roles }));
  }
}

function putAcl(scope: WriteScope, key: string, value: Uint8Array): void {
  const table = tableOfKey(key) as 'token' | 'policy' | 'role';
  const name = table === 'token' ? decodeValue<AclToken>(value).secretId : decodeValue<AclPolicy>(value).name;
  scope.put(Kind.acl, key, value, aclIndex(table, name));
}
