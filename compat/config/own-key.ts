// How a key that Consul does not have is declared. The schema of files, the validation, the reload and docs/configuration.md
// are all derived from the declaration. The keys themselves are in own-keys.ts.

import type * as z from 'zod/mini';
import { nsPerMs, parseGoDuration } from '../wire/go-duration.ts';
import { must } from '../../src/kernel/assert.ts';
import { showValue } from './problems.ts';
import * as kinds from './schema-kinds.ts';

/** What a key needs of the `Settings` of settings.ts, whose own type is derived from the keys. */
export interface KeySettings {
  readonly set: object;
  readonly devMode: boolean;
  reject(key: string, message: string, allowed?: string): void;
  durationMs(key: string, value: string | undefined, defaultMs: number): number;
}

interface About {
  /** What the key means, in whole sentences. The manual adds the range and the default. */
  readonly text: string;
  /** A reload applies the key. If omitted: it needs a restart. */
  readonly reloads?: true;
  /** For the manual: what applies without the key, if that is no fixed value. */
  readonly unset?: string;
}

interface Defaults<Given> {
  /** As it would stand in a file. */
  readonly byDefault?: Given;
  /** Replaces `byDefault` in dev mode. */
  readonly inDev?: Given;
}

/** Bounds are inclusive, and written as in a file. */
interface Ranged<Given> extends About, Defaults<Given> {
  readonly byDefault: Given;
  readonly min?: Given;
  readonly max?: Given;
}

/** `Given`: the value in a file. `Value`: the value in the program, such as milliseconds for a duration. */
export interface OwnKey<Name extends string = string, Given = unknown, Value = unknown>
  extends About, Defaults<Given> {
  /** With dots, as `migration.limits.lag`. */
  readonly name: Name;
  readonly schema: z.ZodMiniType<Given>;
  /** Such as `100ms to 10s`. Undefined: every value of the type is allowed. */
  readonly range?: string | undefined;
  /** The value without the key, outside dev mode. */
  readonly defaultValue: Value;
  /** Reports an invalid value to `settings`, and then returns the default. */
  readonly read: (settings: KeySettings) => Value;
}

/** Keys by the names of their fields in the program. */
export type KeyTable = Readonly<Record<string, OwnKey>>;

export type ValuesOf<Table extends KeyTable> = {
  readonly [Field in keyof Table]: Table[Field]['defaultValue'];
};

/** What the files set for a key. The decoder has checked its type. */
function givenFor({ set }: KeySettings, name: string): unknown {
  return name
    .split('.')
    .reduce<unknown>((block, part) => (block as Record<string, unknown> | undefined)?.[part], set);
}

/** A key whose value is taken as it is, or is checked further by the code that reads it. */
export function plain<Name extends string, Given>(
  name: Name,
  schema: z.ZodMiniType<Given>,
  about: About & Defaults<NoInfer<Given>> & { readonly byDefault: NoInfer<Given> },
): OwnKey<Name, Given, Given>;
export function plain<Name extends string, Given>(
  name: Name,
  schema: z.ZodMiniType<Given>,
  about: About,
): OwnKey<Name, Given, Given | undefined>;
export function plain(name: string, schema: z.ZodMiniType, about: About & Defaults<unknown>): OwnKey {
  const { byDefault, inDev = byDefault } = about;
  const read = (settings: KeySettings): unknown =>
    givenFor(settings, name) ?? (settings.devMode ? inDev : byDefault);
  return { ...about, name, schema, defaultValue: byDefault, read };
}

/** A text such as a path. An empty one counts as unset. */
export function filled<Name extends string>(
  name: Name,
  about: About,
): OwnKey<Name, string, string | undefined> {
  const key = plain(name, kinds.text(), about);
  return { ...key, read: (settings) => key.read(settings) || undefined };
}

/** `toNumber` returns NaN for a value that it does not understand. `check` reports such a value in words of its own. */
function ranged<Given>(
  schema: () => z.ZodMiniType<Given>,
  toNumber: (given: Given) => number,
  check: (settings: KeySettings, name: string, given: Given) => boolean = () => true,
) {
  return <Name extends string>(name: Name, about: Ranged<Given>): OwnKey<Name, Given, number> => {
    const { min, max, byDefault } = about;
    const key = plain(name, schema(), about);
    const range =
      min === undefined ? undefined : `${String(min)} ${max === undefined ? 'or more' : `to ${String(max)}`}`;
    const defaultValue = toNumber(byDefault);
    const read = (settings: KeySettings): number => {
      const given = key.read(settings);
      if (!check(settings, name, given)) return defaultValue;
      const value = toNumber(given);
      if (value >= toNumber(min ?? given) && value <= toNumber(max ?? given)) return value;
      settings.reject(name, `${name} cannot be ${showValue(given)}`, range);
      return defaultValue;
    };
    return { ...key, range, defaultValue, read };
  };
}

export const count = ranged<number>(kinds.int, Number);
export const decimal = ranged<number>(kinds.decimal, Number);

/** Its value is in bytes. */
export const size = ranged<string>(() => kinds.text('a size such as "256MiB"'), parseSize);

/** Its value is in milliseconds. */
export const duration = ranged<string>(
  kinds.duration,
  (given) => {
    const parsed = parseGoDuration(given);
    return parsed.ok ? parsed.value / nsPerMs : Number.NaN;
  },
  // An invalid duration is reported in Consul's words.
  (settings, name, given) => settings.durationMs(name, given, -1) >= 0,
);

/** NaN for what is no size. */
export function parseSize(text: string): number {
  const [, number, unit = ' ', binary] = /^(\d+(?:\.\d+)?) ?(?:([KMGT])(i)?B|B)?$/.exec(text) ?? [];
  return Math.floor(Number(number) * (binary ? 1024 : 1000) ** ' KMGT'.indexOf(unit));
}

function valuesOf<Table extends KeyTable>(
  table: Table,
  valueOf: (key: OwnKey, field: keyof Table) => unknown,
): ValuesOf<Table> {
  const entries = Object.entries(table).map(([field, key]) => [field, valueOf(key, field)]);
  return Object.fromEntries(entries) as ValuesOf<Table>;
}

export function readKeys<Table extends KeyTable>(table: Table, settings: KeySettings): ValuesOf<Table> {
  return valuesOf(table, (key) => key.read(settings));
}

export function defaultsOf<Table extends KeyTable>(table: Table): ValuesOf<Table> {
  return valuesOf(table, (key) => key.defaultValue);
}

/** The fields of a table, out of a larger configuration. */
export function pickKeys<Table extends KeyTable>(
  table: Table,
  from: ValuesOf<NoInfer<Table>>,
): ValuesOf<Table> {
  return valuesOf(table, (_, field) => from[field]);
}

/** The running values, with the newly read ones of the keys that a reload applies. */
export function reloadKeys<Table extends KeyTable>(
  table: Table,
  running: ValuesOf<NoInfer<Table>>,
  read: ValuesOf<NoInfer<Table>>,
): ValuesOf<Table> {
  return valuesOf(table, ({ reloads }, field) => (reloads ? read : running)[field]);
}

/** The content of the block `Prefix` in a file. */
type Block<Key extends OwnKey, Prefix extends string> = {
  [Part in PartsBelow<Key['name'], Prefix>]?:
    | (`${Prefix}.${Part}` extends Key['name']
        ? z.infer<Extract<Key, { readonly name: `${Prefix}.${Part}` }>['schema']>
        : Block<Key, `${Prefix}.${Part}`>)
    | undefined;
};

type PartsBelow<Name, Prefix extends string> = Name extends `${Prefix}.${infer Rest}`
  ? Rest extends `${infer Part}.${string}`
    ? Part
    : Rest
  : never;

/** The schema of the block that has the keys below a prefix. */
export function blockOf<Key extends OwnKey, Prefix extends string>(
  keys: readonly Key[],
  prefix: Prefix,
): z.ZodMiniType<Block<Key, Prefix>> {
  return schemaOf(keys, prefix) as z.ZodMiniType<Block<Key, Prefix>>;
}

function schemaOf(keys: readonly OwnKey[], name: string): z.ZodMiniType {
  const below = keys.filter((key) => key.name.startsWith(`${name}.`));
  if (below.length === 0) return must(keys.find((key) => key.name === name)).schema;
  const parts = new Set(below.map((key) => must(key.name.slice(name.length + 1).split('.')[0])));
  return kinds.block(
    Object.fromEntries([...parts].map((part) => [part, schemaOf(below, `${name}.${part}`)])),
  );
}
