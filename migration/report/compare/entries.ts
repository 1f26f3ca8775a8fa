import { isJsonObject, type JsonObject, type JsonValue } from '../../../compat/wire/go-json.ts';
import {
  canonicalCatalogValue,
  canonicalText,
  comparedPart,
  differingFields,
  type CatalogKind,
  type MirrorKind,
} from '../../consul/rules/canonical.ts';
import { digestKv } from '../../consul/rules/digest.ts';
import type { CatalogEntry, KvEntry } from '../../consul/read/consul-reader.ts';
import { firstSegment } from '../rules/redactor.ts';

/** One entry of Consul or of the target, reduced to what a comparison reads. */
export type SideEntry = {
  readonly kind: MirrorKind;
  readonly key: string;
  /** Equal for two entries with the same content, whatever their indexes. */
  readonly content: string;
  readonly flags: bigint;
  readonly session: string;
  /** The keeper holds the key's lock at Consul. The holder, and whether the key exists, are then not compared. */
  readonly isKept?: boolean;
  readonly modifyIndex: number;
  /** The length of a key's value in bytes, or of a catalog entry's canonical text. */
  readonly length: number;
  /** The fields of a catalog entry; null for a key. */
  readonly fields: JsonObject | null;
  /** The start of the value in clear; null unless the report may show values. */
  readonly text: string | null;
};

export type MismatchKind = 'missing' | 'extra' | 'value' | 'flags' | 'session' | 'status';

export function kvSide(entry: KvEntry, reveal: boolean): SideEntry {
  return {
    kind: 'kv',
    key: entry.key,
    content: digestKv(entry.value, 0n),
    flags: entry.flags,
    session: entry.session,
    modifyIndex: entry.modifyIndex,
    length: entry.value.length,
    fields: null,
    text: reveal ? shortText(entry.value) : null,
  };
}

export function catalogSide(kind: CatalogKind, key: string, entry: CatalogEntry, reveal: boolean): SideEntry {
  const { Output: _, Ports: ports, ...others } = comparedPart(kind, canonicalCatalogValue(kind, entry.raw));
  const fields: JsonObject = Array.isArray(ports) ? { ...others, Ports: ports.map(withoutFalse) } : others;
  // Node names are compared without regard to case, as Consul does.
  const name = fields['Node'];
  const compared =
    kind === 'node' && typeof name === 'string' ? { ...fields, Node: name.toLowerCase() } : fields;
  const content = canonicalText(compared);
  const shared = { kind, key, flags: 0n, session: '', modifyIndex: entry.modifyIndex };
  const text = reveal ? content.slice(0, textLengthMax) : null;
  return { ...shared, content, length: content.length, fields: compared, text };
}

/** One side marks every port as default or not, and the other marks only the default port. */
function withoutFalse(port: JsonValue): JsonValue {
  if (!isJsonObject(port)) return port;
  return Object.fromEntries(Object.entries(port).filter(([, value]) => value !== false));
}

const textLengthMax = 256;

/** The start of a value: as text when it is valid UTF-8, otherwise in base64. */
function shortText(value: Uint8Array): string {
  try {
    return new TextDecoder('utf-8', { fatal: true }).decode(value).slice(0, textLengthMax);
  } catch {
    return `base64:${Buffer.from(value).toString('base64').slice(0, textLengthMax)}`;
  }
}

/**
 * How the target differs from Consul, or null when it does not. A key that a session holds at Consul
 * and that is absent at the target is of kind `session`: held locks are never copied.
 */
export function mismatchOf(
  source: SideEntry | undefined,
  target: SideEntry | undefined,
): MismatchKind | null {
  if (source === undefined) return target === undefined ? null : 'extra';
  if (target === undefined && source.isKept === true) return null;
  if (target === undefined) return source.session === '' ? 'missing' : 'session';
  if (source.content !== target.content) {
    const status = source.kind === 'check' && namesOfDifference(source, target).join() === 'Status';
    return status ? 'status' : 'value';
  }
  if (source.flags !== target.flags) return 'flags';
  return source.session === target.session || source.isKept === true ? null : 'session';
}

/** The fields in which two catalog entries differ. */
export function namesOfDifference(
  source: SideEntry | undefined,
  target: SideEntry | undefined,
): readonly string[] {
  const [a, b] = [source?.fields ?? null, target?.fields ?? null];
  return a === null || b === null ? [] : differingFields(a, b);
}

/** Whether an entry did not change between two looks: same content, same index. */
export function isSame(a: SideEntry | undefined, b: SideEntry | undefined): boolean {
  if (a === undefined || b === undefined) return a === b;
  return (
    a.content === b.content &&
    a.flags === b.flags &&
    a.session === b.session &&
    a.modifyIndex === b.modifyIndex
  );
}

/** The row of a report that an entry counts in: the first segment of a key, or the kind of a catalog entry. */
export function rowOf(kind: MirrorKind, key: string): string {
  return kind === 'kv' ? firstSegment(key) : kind;
}
