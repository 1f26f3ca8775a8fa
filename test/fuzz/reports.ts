import { readFileSync } from 'node:fs';
import * as fc from 'fast-check';
import { publishedSchemas } from '../../migration/report/json-schema.ts';

// Reports that fit the schema, but that no gateway would write.

type Json = null | boolean | number | string | Json[] | { [name: string]: Json };
export type Path = readonly string[];

interface Schema {
  readonly $ref?: string;
  readonly $defs?: Readonly<Record<string, Schema>>;
  readonly type?: string;
  readonly anyOf?: readonly Schema[];
  readonly enum?: readonly Json[];
  readonly pattern?: string;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly additionalProperties?: Schema;
  readonly items?: Schema;
  readonly prefixItems?: readonly Schema[];
}

const root = publishedSchemas()['readconsistency-1.schema.json'] as Schema;
const real = JSON.parse(readFileSync('test/released/0d4cca37/report.json', 'utf8')) as Json;

/** The value, with all fields that it lacks, and with an item in each list and map. */
function completed(schema: Schema, given: Json | undefined): Json {
  const inner = schema.anyOf?.[0] ?? root.$defs?.[schema.$ref?.split('/').at(-1) ?? ''];
  if (inner !== undefined) return completed(inner, given);
  const { type, properties, items = {}, prefixItems, additionalProperties = {}, pattern = '' } = schema;
  const parts = (given ?? {}) as Readonly<Record<string, Json>>;
  const old = Object.entries(parts);
  if (properties !== undefined)
    return Object.fromEntries(
      Object.entries(properties).map(([name, each]) => [name, completed(each, parts[name])]),
    );
  if (prefixItems !== undefined) return prefixItems.map((each, at) => completed(each, parts[at]));
  if (type === 'array') return (old.length > 0 ? old : [[]]).map(([, item]) => completed(items, item));
  if (type === 'object' && old.length === 0)
    return { 'kv-read:failed': completed(additionalProperties, undefined) };
  if (given !== undefined && given !== null) return given;
  if (type === 'string')
    return (
      schema.enum?.[0] ??
      ['a', '2026-12-01T00:00:00.000Z', '1'.repeat(32)].find((text) => new RegExp(pattern).test(text)) ??
      ''
    );
  return type === 'boolean' ? true : 0;
}

/** A real report, with every optional part. */
export const fullReport = JSON.stringify(completed(root, real));

function pathsOf(value: Json, path: Path = []): (readonly [Path, Json])[] {
  const parts = typeof value === 'object' && value !== null ? Object.entries(value) : [];
  const shown = Array.isArray(value) ? parts.slice(0, 2) : parts;
  return [[path, value], ...shown.flatMap(([name, part]) => pathsOf(part, [...path, name]))];
}

const paths = pathsOf(JSON.parse(fullReport) as Json).slice(1);

export const listPaths = paths.flatMap(([path, value]) => (Array.isArray(value) ? [path] : []));

function changed(changes: readonly (readonly [Path, (value: Json) => Json])[]): Buffer {
  const report = JSON.parse(fullReport) as Json;
  for (const [path, change] of changes) {
    const parent = path
      .slice(0, -1)
      .reduce((value, name) => (value as Record<string, Json>)[name] as Json, report);
    const name = path.at(-1) ?? '';
    (parent as Record<string, Json>)[name] = change((parent as Record<string, Json>)[name] as Json);
  }
  return Buffer.from(JSON.stringify(report));
}

/** A report in which one list has about so many bytes. Its items have different names. */
export function withLongList(path: Path, bytes: number): Buffer {
  const lengthened = (list: Json): Json => {
    const item = JSON.stringify((list as Json[])[0]);
    const renamed = (n: number): string =>
      item
        .replaceAll(/"[\da-f]{32}"/g, `"${String(n).padStart(32, '0')}"`)
        .replaceAll(
          /(^|"(?:name|prefix|id|key|gateway|endpoint|host|rule|region)":)"a?([^"\d]*")/g,
          `$1"${n}$2`,
        );
    // The sum of a histogram's buckets must stay the same.
    const next = (n: number): Json => (path.at(-1) === 'buckets' ? [n, 0] : (JSON.parse(renamed(n)) as Json));
    return [
      ...(list as Json[]),
      ...Array.from({ length: bytes / Math.max(item.length + 6, 12) }, (_, n) => next(n)),
    ];
  };
  return changed([[path, lengthened]]);
}

function extremesFor(value: Json): readonly Json[] {
  if (typeof value === 'number') return [0, 1, 2 ** 53 - 1, -(2 ** 53 - 1), 1e308, 1e-300, null];
  if (typeof value !== 'string') return [true, false];
  if (/^\d{4}-/.test(value))
    return ['0000-01-01T00:00:00.000Z', '9999-12-31T23:59:59.999Z', '2026-99-99T99:99:99.999Z'];
  return ['', '__proto__', 'constructor', '<a>'];
}

const scalars = paths.filter(([, value]) => typeof value !== 'object');
const extreme = fc
  .noBias(fc.constantFrom(...scalars))
  .chain(([path, value]) => fc.tuple(fc.constant(path), fc.constantFrom(...extremesFor(value))));

/** With a few extreme values, or with one list that is empty or longer. */
export const reports: fc.Arbitrary<Buffer> = fc.oneof(
  {
    weight: 6,
    arbitrary: fc
      .array(extreme, { maxLength: 3 })
      .map((all) => changed(all.map(([path, value]) => [path, () => value]))),
  },
  { weight: 1, arbitrary: fc.constantFrom(...listPaths).map((path) => changed([[path, () => []]])) },
  { weight: 1, arbitrary: fc.constantFrom(...listPaths).map((path) => withLongList(path, 5000)) },
);
