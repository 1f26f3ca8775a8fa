import { unreachable } from '../../kernel/assert.ts';
import { getAcl } from '../../state/acl/values.ts';
import { isAttachedNode } from '../../state/catalog/attached-nodes.ts';
import { getNodeById, nodeValue } from '../../state/catalog/catalog.ts';
import type { Command, CommandOutcome } from '../../state/command.ts';
import { conflictById } from '../../state/zones/conflicts.ts';
import { isInExternalNodes, Kind } from '../../state/kinds.ts';
import { isGatewayVersion } from '../../state/catalog/own-node-version.ts';
import { ruleText } from '../../state/migration/commands.ts';
import { authorityOf, type Phase, type PhaseRule } from '../../state/migration/phases.ts';
import { refused, type Refusal } from '../../state/refusal.ts';
import { getSession } from '../../state/sessions/sessions.ts';
import type { ReadView } from '../../state/store.ts';
import { catalogKey } from '../../state/catalog/key.ts';
import { isReadOnly, type Txn, type TxnOp } from '../../state/kv/txn.ts';
import { decodeValue, type CheckValue } from '../../state/values.ts';
import { externalNodes, lends, type Zone } from '../../state/zones/zones.ts';
import type { Writer } from './writer.ts';

/** Something that a command writes, and the gateway that owns it. */
interface Claim {
  /** Prefix of the zone; for what is in no zone, a name. */
  readonly zone: string;
  /** Node id of the owner; undefined while the datacenter is not founded. */
  readonly owner: string | undefined;
  /** False while this gateway owns it, but still lacks logs of earlier owners. */
  readonly ready: boolean;
  /** The phase of the migration, if Consul is authoritative instead of the owner. */
  readonly lent?: Phase;
  /** What it is, for messages. */
  readonly what: string;
}

type NotOwned = Extract<Refusal, { kind: 'not-owned' }>;

/**
 * Why this gateway must not carry out a command; undefined when it owns everything that the command writes. `not-owned`
 * names the one gateway that may carry it out. Where the command concerns several owners, it is refused permanently.
 */
export function ownershipRefusal(writer: Writer, command: Command): CommandOutcome | undefined {
  // The most frequent command needs only one look-up.
  if (command.kind === 'kv-put') {
    const zone = writer.zones.ofKey(command.key);
    if (zone !== undefined && writer.isReady(zone) && zone.value.lent !== true) return undefined;
    const claim = claimOf(writer, zone, keyText(command.key));
    return claim.lent === undefined ? notOwned(writer, claim) : lentRefusal(claim);
  }
  if (command.kind === 'txn') return txnRefusal(writer, command);
  const claims = claimsOf(writer, command);
  const lent = claims.find((claim) => claim.lent !== undefined);
  if (lent !== undefined) return lentRefusal(lent);
  const other = claims.find((claim) => !isMine(writer, claim));
  if (other === undefined) return undefined;
  const split = claims.find(({ owner }) => owner !== claims[0]?.owner);
  const first = claims[0];
  if (split === undefined || first === undefined || command.kind === 'restore')
    return notOwned(writer, other);
  return refused(
    `${split.what} belongs to ${nameOf(writer, split.owner)}, but ${first.what} to ` +
      `${nameOf(writer, first.owner)}: no gateway may do all of it. Do it zone by zone`,
    409,
  );
}

/** Refuses writes that Consul is authoritative for, whichever gateway owns the zone. */
function lentRefusal(claim: Claim): Refusal {
  return refused(lentText(claim));
}

function lentText({ zone, what, lent }: Claim): string {
  // The gateway that took the zone over did not know of the cutover.
  if (lent !== undefined && authorityOf(lent) === 'here') {
    return (
      `${what} is in phase ${lent}, but was taken over as still lent to Consul: give the zone ${quoted(zone)} a ` +
      `rule of its own in phase ${lent}`
    );
  }
  return `${what} is migrating, and in phase ${lent}: Consul owns it, so the gateways do not write it`;
}

function isMine(writer: Writer, claim: Claim): boolean {
  return claim.owner === writer.nodeId && claim.ready;
}

function notOwned(writer: Writer, { zone, owner, ready }: Claim): NotOwned {
  if (owner === undefined) {
    return { kind: 'not-owned', zone, owner: '', reason: 'no gateway has founded this datacenter' };
  }
  const reason =
    owner !== writer.nodeId ? 'owned by another gateway' : ready ? 'owned here' : 'handoff in progress';
  return { kind: 'not-owned', zone, owner, reason };
}

function claimsOf(writer: Writer, command: Exclude<Command, Txn>): readonly Claim[] {
  const { zones } = writer;
  switch (command.kind) {
    case 'kv-put':
    case 'kv-delete':
      return [claimOf(writer, zones.ofKey(command.key), keyText(command.key))];
    case 'kv-delete-tree':
      return claimsUnder(writer, command.prefix);
    case 'migration-step':
    case 'migration-forget':
      return [ruleClaim(writer, command)];
    case 'acl-token-put':
      // A login works in a region that is cut off: its token belongs to the gateway that the client asked.
      return command.isNew && command.token.authMethod !== '' ? [] : [aclClaim(writer)];
    case 'acl-delete':
      return command.table === 'token' && isOwnLogin(writer, command.id) ? [] : [aclClaim(writer)];
    case 'acl-policy-put':
    case 'acl-role-put':
    case 'acl-auth-method-put':
    case 'acl-binding-rule-put':
    case 'acl-bootstrap':
    case 'acl-take-over':
    case 'acl-expire':
    case 'acl-seal':
      return [aclClaim(writer)];
    case 'share':
    case 'follow':
    case 'unfollow':
    case 'copy-write':
    case 'copy-ages':
    case 'copy-sweep':
      return [owned(claimOf(writer, zones.get(''), 'sharing between datacenters'))];
    case 'migration-source':
    case 'migration-acl-pause':
      return [owned(claimOf(writer, zones.get(''), 'the source of the migration'))];
    case 'catalog-register':
      return claimsOfNode(writer, command.node.node, 'write');
    case 'catalog-deregister':
      return claimsOfNode(writer, command.node, 'delete');
    case 'coordinate-update':
      return claimsOfNode(writer, command.coordinate.node, 'write');
    case 'prepared-query-put':
    case 'prepared-query-delete':
      return [claimOf(writer, zones.ofExternalNodes(), 'a prepared query', Kind.preparedQuery)];
    case 'session-create': {
      const { groupId: owner = '', session } = command;
      const group = writer.groups.get(owner);
      if (group === undefined || group.heirId !== undefined) return [];
      return [{ zone: `session ${session.id}`, owner, ready: true, what: `session ${session.id}` }];
    }
    case 'lock-intent':
      return claimsOfSession(writer, command.session);
    case 'session-destroy':
      return command.isExpiry === true ? [] : claimsOfSession(writer, command.id);
    case 'zone-delegate':
    case 'zone-place': {
      const zone = zones.enclosing(command.prefix);
      // The zone exists already, so nothing is written.
      if (command.kind === 'zone-place' && zone?.value.prefix === command.prefix) return [];
      return [owned(claimOf(writer, zone, 'the zone'))];
    }
    case 'group-dissolve':
    case 'group-resize':
      return claimsOfGroup(writer, command.id);
    case 'conflict-replay': {
      const conflict = conflictById(writer.store, command.id);
      if (conflict === undefined) return [];
      const zone = zones.ofRegister(conflict.kind, conflict.key);
      return [claimOf(writer, zone, keyText(conflict.key), conflict.kind)];
    }
    case 'restore-progress':
      return [owned(claimOf(writer, zones.get(''), 'a restore'))];
    case 'restore': {
      const all = (command.part?.zones ?? zones.list.map(({ prefix }) => prefix)).map((prefix) => {
        const kind = prefix === externalNodes ? Kind.node : Kind.kv;
        return claimOf(writer, zones.get(prefix), `the zone ${quoted(prefix)}`, kind);
      });
      return all.length > 0 ? all : [claimOf(writer, undefined, '')];
    }
    // Any gateway may relay what Consul writes, once the datacenter is founded.
    case 'mirror-apply':
      return zones.get('') === undefined ? [claimOf(writer, undefined, '')] : [];
    // These concern the gateway's own node and its local registers, which no other gateway owns.
    case 'member-health':
    case 'attached-node':
    case 'local':
    case 'collect-tombstones':
    case 'zone-takeover':
    case 'group-create':
    case 'conflict-mark':
    case 'conflict-drop':
      return [];
    default:
      return unreachable(command);
  }
}

function claimOf(writer: Writer, zone: Zone | undefined, what: string, kind: Kind = Kind.kv): Claim {
  const value = zone?.value;
  const claim = {
    zone: value?.prefix ?? '',
    owner: value?.ownerId,
    ready: zone !== undefined && writer.isReady(zone),
    what,
  };
  if (value === undefined || !lends(value, kind)) return claim;
  const rule = isInExternalNodes(kind) ? writer.phases.catalog : writer.phases.ofKey(value.prefix);
  // If the rule of a lent zone has not arrived yet, the first phase that lends a zone is assumed.
  return { ...claim, lent: rule?.phase ?? 'mirror' };
}

/**
 * The same claim without `lent`. While a zone is lent, its owner still decides about the zone itself, for example about its rule.
 */
function owned({ zone, owner, ready, what }: Claim): Claim {
  return { zone, owner, ready, what };
}

function ruleClaim(writer: Writer, { of, prefix }: Pick<PhaseRule, 'of' | 'prefix'>): Claim {
  const { zones } = writer;
  const zone = of === 'catalog' ? zones.ofExternalNodes() : zones.ofKey(prefix);
  return owned(claimOf(writer, zone, ruleText(of, prefix)));
}

/** The owner of the root zone writes the fleet's access control lists. */
function aclClaim(writer: Writer): Claim {
  return owned(claimOf(writer, writer.zones.get(''), 'the access control lists'));
}

function isOwnLogin(writer: Writer, accessorId: string): boolean {
  const token = getAcl(writer.store, 'token', accessorId);
  return token !== undefined && token.value.authMethod !== '' && writer.writerOf(token.row) === writer.nodeId;
}

function claimsUnder(writer: Writer, prefix: string): readonly Claim[] {
  const zones = writer.zones.under(prefix);
  if (zones.length === 0) return [claimOf(writer, undefined, '')];
  return zones.map((zone) => claimOf(writer, zone, `the zone ${quoted(zone.value.prefix)}`));
}

/**
 * Claims on a node's catalog entries; none for this gateway's own node. The node of another live gateway belongs to
 * that gateway. All others are in the zone of external nodes. That includes nodes of gateways that left or failed, so
 * that they can be deregistered.
 */
function claimsOfNode(writer: Writer, node: string, to: 'write' | 'delete'): readonly Claim[] {
  const key = catalogKey(node);
  if (writer.isOwnNode(key)) return [];
  const row = writer.store.get(Kind.node, key);
  const gateway = row?.value && isGatewayVersion(row) ? row.ix : null;
  // Clients change a light agent's node like an external one. Its gateway then restores what the host has.
  const isMember = gateway && gateway !== writer.nodeId && !isAttachedNode(writer.store, node);
  if (isMember && (to === 'write' || isUp(writer.store, node))) {
    return [{ zone: `node ${node}`, owner: gateway, ready: true, what: `node ${quoted(node)}` }];
  }
  const claim = claimOf(writer, writer.zones.ofExternalNodes(), 'the catalog of external nodes', Kind.node);
  // Consul is never authoritative for what a gateway has registered for itself.
  return [gateway ? owned(claim) : claim];
}

function isUp(view: ReadView, node: string): boolean {
  const row = view.get(Kind.memberHealth, catalogKey(node, 'serfHealth'));
  return Boolean(row?.value) && decodeValue<CheckValue>(row?.value as Uint8Array).status !== 'critical';
}

/** A group dissolves itself. One whose zones were all taken over may have lost its majority, so any gateway may end it. */
function claimsOfGroup(writer: Writer, id: string): readonly Claim[] {
  const zones = writer.zones.list.filter(({ ownerId }) => ownerId === id);
  return zones.map(({ prefix }) =>
    owned(claimOf(writer, writer.zones.get(prefix), `the zone ${quoted(prefix)}`)),
  );
}

/** A session belongs to the gateway or group that created it, or to the group that was given it. */
function claimsOfSession(writer: Writer, id: string): readonly Claim[] {
  const row = getSession(writer.store, id);
  const owner = row && writer.writerOf(row);
  if (owner === undefined || owner === writer.nodeId) return [];
  return [{ zone: `session ${id}`, owner, ready: true, what: `session ${id}` }];
}

/**
 * All keys of a transaction must have one owner, those that it only reads included: the owner applies it atomically.
 */
function txnRefusal(writer: Writer, txn: Txn): CommandOutcome | undefined {
  // A transaction that only reads is answered by this replica, like any read.
  if (isReadOnly(txn)) return undefined;
  const claims = txn.ops.flatMap((op, opIndex) =>
    claimsOfOp(writer, op).map((claim) => ({ ...claim, opIndex })),
  );
  const lent = claims.find((claim) => claim.lent !== undefined);
  if (lent !== undefined) {
    return { kind: 'txn', results: [], errors: [{ opIndex: lent.opIndex, what: lentText(lent) }] };
  }
  const other = claims.find((claim) => !isMine(writer, claim));
  const first = claims[0];
  if (other === undefined || first === undefined) return undefined;
  const split = claims.find(({ owner }) => owner !== first.owner);
  if (split === undefined) return notOwned(writer, other);
  const what =
    `${split.what} belongs to ${nameOf(writer, split.owner)}, but ${first.what} to ` +
    `${nameOf(writer, first.owner)}: a transaction needs all of its keys under one owner`;
  return { kind: 'txn', results: [], errors: [{ opIndex: split.opIndex, what }] };
}

function claimsOfOp(writer: Writer, op: TxnOp): readonly Claim[] {
  switch (op.kind) {
    case 'kv': {
      if (op.verb !== 'delete-tree' && op.verb !== 'get-tree') {
        return [claimOf(writer, writer.zones.ofKey(op.key), keyText(op.key))];
      }
      return claimsUnder(writer, op.key);
    }
    case 'node':
      return claimsInTxn(writer, op.node.node, op.verb);
    case 'service':
      return claimsInTxn(writer, op.service.node, op.verb);
    case 'check':
      return claimsInTxn(writer, op.check.node, op.verb);
    case 'unknown':
      return [];
  }
}

function claimsInTxn(writer: Writer, node: string, verb: string): readonly Claim[] {
  const claims = claimsOfNode(writer, node, verb.startsWith('delete') ? 'delete' : 'write');
  if (claims.length > 0) return claims;
  return [{ zone: `node ${node}`, owner: writer.nodeId, ready: true, what: `node ${quoted(node)}` }];
}

function keyText(key: string): string {
  return `key ${quoted(key)}`;
}

function quoted(text: string): string {
  return JSON.stringify(text === externalNodes ? 'external nodes' : text);
}

function nameOf({ store, groups }: Writer, id: string | undefined): string {
  if (id === undefined) return 'nobody';
  const group = groups.get(id);
  if (group !== undefined) return `group ${group.name}`;
  const row = getNodeById(store, id);
  return row === undefined ? id : `${nodeValue(row).node} (${id})`;
}
