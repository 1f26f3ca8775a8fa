import { evidenceSchema, type EvidencePart, type EvidenceSnapshot } from './snapshot.ts';

export function emptySnapshot(): EvidenceSnapshot {
  return { schema: evidenceSchema, parts: [], absent: [] };
}

/** A snapshot of parts as gateways gave them. `absent`: names of those that did not respond. */
export function snapshotOf(parts: readonly EvidencePart[], absent: readonly string[]): EvidenceSnapshot {
  return mergeSnapshots({ schema: evidenceSchema, parts, absent }, emptySnapshot());
}

/**
 * Keeps the newest part of each gateway. Parts of one gateway, epoch and seq are equal wherever they are met, so this is a
 * least upper bound: associative, commutative and idempotent.
 */
export function mergeSnapshots(a: EvidenceSnapshot, b: EvidenceSnapshot): EvidenceSnapshot {
  const byId = new Map<string, EvidencePart>();
  for (const part of [...a.parts, ...b.parts]) {
    const known = byId.get(part.gateway.id);
    if (known === undefined || isNewer(part, known)) byId.set(part.gateway.id, part);
  }
  const parts = [...byId.values()].toSorted((x, y) => (x.gateway.id < y.gateway.id ? -1 : 1));
  const names = new Set(parts.map((part) => part.gateway.name));
  const absent = [...new Set([...a.absent, ...b.absent])].filter((name) => !names.has(name)).toSorted();
  return { schema: evidenceSchema, parts, absent };
}

function isNewer(a: EvidencePart, b: EvidencePart): boolean {
  return a.epoch === b.epoch ? a.seq > b.seq : a.epoch > b.epoch;
}
