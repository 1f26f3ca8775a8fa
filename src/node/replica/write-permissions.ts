import { nextOwnNodeTimeline } from '../../state/catalog/own-node-version.ts';
import { creatorTerm, deletionsWin, isCatalog, isInZone, Kind, ownNodeTerm } from '../../state/kinds.ts';
import { defaultSourceTerm } from '../../state/migration/mirror.ts';
import { authorityOf } from '../../state/migration/phases.ts';
import { sourceIndexOf } from '../../state/migration/source-index.ts';
import type { WritePermissions } from '../../state/write-scope.ts';
import { lends } from '../../state/zones/zones.ts';
import type { Writer } from './writer.ts';

/** Which registers a writer may write, and with which versions. The result follows later changes of zones and phases. */
export function permissionsOf(writer: Writer): WritePermissions {
  return {
    nodeId: writer.nodeId,
    writerOf: (row) => writer.writerOf(row),
    termOf: (kind, key, stored) => {
      const { zones } = writer;
      if (kind === Kind.kv) return zones.ofKey(key)?.value.term ?? 1;
      if (kind === Kind.migration || kind === Kind.preparedQuery)
        return zones.ofRegister(kind, key)?.value.term ?? 1;
      if (deletionsWin(kind) || kind === Kind.session || kind === Kind.lostLock)
        return stored?.term ?? creatorTerm;
      if (!isCatalog(kind)) return creatorTerm;
      // Only this term is above a gateway's writes about its own node. It is also needed when another gateway removes that node.
      if (stored?.term === ownNodeTerm || writer.isOwnNode(key)) return ownNodeTerm;
      return zones.ofExternalNodes()?.value.term ?? 1;
    },
    timelineOf: (kind, key, stored) =>
      isCatalog(kind) ? nextOwnNodeTimeline(stored, writer.isOwnNode(key) ? 'gateway' : 'zone') : 0,
    mayWrite: (kind, key) => {
      if (isCatalog(kind) && writer.isOwnNode(key)) return true;
      const zone = writer.zones.ofRegister(kind, key);
      // A new gateway gets keys and sessions before the grants of their zones.
      if (zone === undefined) return !isInZone(kind);
      return writer.isReady(zone) && !lends(zone.value, kind);
    },
    sourceTermOf: (kind, key) => {
      const rule = kind === Kind.kv ? writer.phases.ofKey(key) : writer.phases.catalog;
      const term = writer.zones.lentTerm(kind, key);
      // Before the first step nothing is lent. At a cutover the zone and the rule change together, but may arrive separately.
      if (rule === undefined || rule.phase === 'passthrough') return term ?? defaultSourceTerm;
      return authorityOf(rule.phase) === 'source' ? term : undefined;
    },
    isLentSince: ({ kind, key, term }) => writer.zones.isLentSince(kind, key, term),
    isCopyInCutover: (row) =>
      writer.phases.catalog?.phase === 'cutover' && sourceIndexOf(writer.zones, row) !== undefined,
  };
}
