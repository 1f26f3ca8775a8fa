import { rowsOfNode, type HostEntries } from '../../src/state/catalog/attached-nodes.ts';
import type { RowView } from '../../src/state/store.ts';
import type { CheckValue } from '../../src/state/values.ts';
import { aliveHealth } from '../agent/own-catalog-entries.ts';
import type { DisplacedHost } from './displaced-host.ts';
import type { HostState, Peers } from './protocol.ts';

/** What a gateway keeps of one attached host. */
export interface Attachment {
  readonly id: string;
  /** The catalog key of the node. */
  readonly key: string;
  readonly generation: number;
  /** The last token of the host that had `node:write`. It is checked again at each change. */
  token: string;
  readonly violatesTls: boolean;
  readonly isHostListener: boolean;
  readonly reconnect: CheckValue['reconnect'];
  readonly home: string;
  /** These three are from the last heartbeat. */
  regions?: number | undefined;
  roundTripMs?: number | undefined;
  hasHomeSeed?: boolean | undefined;
  readonly keepsNode: boolean;
  readonly hasOwnName: boolean;
  /** What the agent has sent, blocked entries included. */
  state: HostState;
  /** What the catalog has to show. */
  entries: HostEntries;
  /** Counts the states that the agent has sent. Only the newest may be published. */
  received: number;
  /** A comparison with the catalog is queued. */
  isComparing: boolean;
  /** The catalog lacked some of the entries after the last comparison. */
  isIncomplete: boolean;
  eventsSent: number;
  /** When the agent's last two requests were read. */
  heardMs: readonly [earlier: number, last: number];
  peersSent?: Peers;
  /** See `HostKeys.version`. */
  keysSent?: string | undefined;
  readonly digest: string | undefined;
  /** Why the token lacked `node:write` when it was last checked. */
  tokenProblem: string | undefined;
  /** The host has attached with its secret, and no token has been accepted since. */
  isBySecret: boolean;
  isCheckingToken: boolean;
}

export function publishing(
  op: 'attach' | 'update',
  generation: number,
  entries: HostEntries,
  standing: Pick<
    Attachment,
    'digest' | 'tokenProblem' | 'isBySecret' | 'reconnect' | 'home' | 'keepsNode' | 'hasOwnName'
  >,
) {
  const health = {
    ...aliveHealth(entries.node.node),
    home: standing.home,
    ...(standing.digest !== undefined && { secretDigest: standing.digest }),
    ...(standing.tokenProblem !== undefined && { lacksToken: true as const }),
    ...(standing.reconnect !== undefined && { reconnect: standing.reconnect }),
    ...(standing.keepsNode && { keepsNode: true as const }),
    ...(standing.hasOwnName && { hasOwnName: true as const }),
  };
  const onlyExisting = standing.isBySecret || standing.tokenProblem !== undefined;
  return { kind: 'attached-node', op, generation, entries, health, retagged: [], onlyExisting } as const;
}

/** The index of the last write to a row of the node. */
export function lastChange(view: RowView, node: string): number {
  return rowsOfNode(view, node).reduce((highest, row) => Math.max(highest, row.modifyIndex), 0);
}

export function tokenProblem(problem: string | undefined): string | undefined {
  return problem && `${problem}. The agent needs node:write on its own name: check acl.tokens.agent`;
}

/** What was checked at the attachment cannot change during it. */
export function isSameHost({ node: now }: HostState, { node: before }: HostEntries): boolean {
  return now.node === before.node && now.id === before.id && now.address === before.address;
}

export function retaggedServices(before: HostEntries, now: HostEntries): readonly string[] {
  const tags = new Map(before.services.map(({ id, tags: each }) => [id, JSON.stringify(each)]));
  return now.services
    .filter(({ id, tags: each }) => tags.get(id) !== JSON.stringify(each))
    .map(({ id }) => id);
}

/** Availability zones of a cloud region are 1 to 2 ms apart. A heartbeat also takes some work at both ends. */
const farMs = 15;

/** `region`: the region of the host's gateway. `regions`: how many the fleet has. */
export function displacement(
  attachment: Attachment,
  region: string,
  regions: number,
): DisplacedHost | undefined {
  const { entries, home, roundTripMs = 0 } = attachment;
  const host = { node: entries.node.node, ...(roundTripMs > farMs && { roundTripMs }) };
  if (home !== region) return { ...host, why: 'refuge' };
  if (regions > 1 && (attachment.regions ?? 0) < regions) return { ...host, why: 'choosing' };
  return roundTripMs > farMs ? { ...host, why: 'far' } : undefined;
}
