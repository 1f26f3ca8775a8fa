import { bytesEqual, decode, encode } from '../kernel/codec.ts';
import { isPlainMessagePack } from './plain-messagepack.ts';

// A schema both encodes a message and checks what it decodes: the sender may be older, newer, broken or hostile.
// Structures become arrays in the order of their declaration. A new field goes to the end and is `optional`; fields
// that a newer peer adds behind the known ones are ignored.

/** The bytes do not fit the schema. The message names the field. */
export class MalformedError extends Error {
  override readonly name = 'MalformedError';
}

/** `pack` returns plain data for the codec; `unpack` checks plain data from it. */
export interface Schema<T> {
  pack(value: T): unknown;
  /** @throws MalformedError */
  unpack(raw: unknown, at: string): T;
}

function malformed(at: string, wanted: string): never {
  throw new MalformedError(`${at}: not ${wanted}`);
}

function plain<T>(wanted: string, holds: (raw: unknown) => boolean): Schema<T> {
  return {
    pack: (value) => value,
    unpack: (raw, at) => (holds(raw) ? (raw as T) : malformed(at, wanted)),
  };
}

/** A whole number from 0 to `max` (at most 2^53 - 1). */
export function uint(max: number = Number.MAX_SAFE_INTEGER): Schema<number> {
  return {
    pack: (value) => value,
    // The codec writes numbers above 2^32 as 64 bits, and reads those as bigint.
    unpack: (raw, at) => {
      const value = typeof raw === 'bigint' ? Number(raw) : raw;
      if (Number.isSafeInteger(value) && (value as number) >= 0 && (value as number) <= max)
        return value as number;
      return malformed(at, `a whole number up to ${max}`);
    },
  };
}

export const finite: Schema<number> = {
  pack: (value) => value,
  unpack: (raw, at) => {
    const value = typeof raw === 'bigint' ? Number(raw) : raw;
    return typeof value === 'number' && Number.isFinite(value) ? value + 0 : malformed(at, 'a finite number');
  },
};

export const flag: Schema<boolean> = plain('true or false', (raw) => typeof raw === 'boolean');

/**
 * A text of at most `charsMax` UTF-16 units. Half a surrogate pair has no UTF-8, and the codec treats it differently in
 * short and long texts. Here it becomes U+FFFD, as in the database.
 */
export function text<T extends string = string>(charsMax: number): Schema<T> {
  return {
    pack: (value) => value.toWellFormed(),
    unpack: (raw, at) => {
      if (typeof raw !== 'string' || raw.length > charsMax)
        return malformed(at, `a text of at most ${charsMax}`);
      return raw.toWellFormed() as T;
    },
  };
}

/**
 * A text that only the size of its message bounds. Whatever names a register has this schema: a receiver that refused a stored name
 * would stop at that entry of the sender's log for ever. The owner limits new names, in src/state/write-limits.ts.
 */
export const anyText: Schema<string> = text(Infinity);

/** Bytes, copied when they are decoded: a stored value must not keep its whole packet or frame in memory. */
export function bytes(bytesMax: number): Schema<Uint8Array> {
  return {
    pack: (value) => value,
    unpack: (raw, at) =>
      raw instanceof Uint8Array && raw.length <= bytesMax
        ? new Uint8Array(raw)
        : malformed(at, `at most ${bytesMax} bytes`),
  };
}

const hexOfByte: readonly string[] = Array.from({ length: 256 }, (_, byte) =>
  byte.toString(16).padStart(2, '0'),
);

function hexBytes(id: string): Uint8Array {
  const digits = id.includes('-') ? id.replaceAll('-', '') : id;
  const packed = new Uint8Array(digits.length >> 1);
  for (let i = 0; i < packed.length; i++) {
    packed[i] = hexDigit(digits.charCodeAt(2 * i)) * 16 + hexDigit(digits.charCodeAt(2 * i + 1));
  }
  return packed;
}

/** `code`: the character code of a digit or a lower-case letter. */
function hexDigit(code: number): number {
  return code <= 0x39 ? code - 0x30 : code - 0x57;
}

function asUuid(digits: string): string {
  if (digits.length !== 32) return digits;
  const [a, b, c] = [digits.slice(8, 12), digits.slice(12, 16), digits.slice(16, 20)];
  return `${digits.slice(0, 8)}-${a}-${b}-${c}-${digits.slice(20)}`;
}

/** An id of hex digits, with or without a UUID's dashes: half as many bytes on the wire. */
export function hexId<T extends string = string>(form: RegExp): Schema<T> {
  // A fleet has few ids, and each offer of a group names a dozen. So the last id with each first byte is remembered.
  const packed = new Map<number, { readonly id: T; readonly raw: Uint8Array }>();
  const checked: typeof packed = new Map();
  return {
    pack: (id) => {
      const first = hexDigit(id.charCodeAt(0)) * 16 + hexDigit(id.charCodeAt(1));
      let known = packed.get(first);
      if (known?.id !== id) packed.set(first, (known = { id, raw: hexBytes(id) }));
      return known.raw;
    },
    unpack: (raw, at) => {
      if (!(raw instanceof Uint8Array) || raw.length > 64) return malformed(at, 'an id');
      const first = raw[0] ?? 0;
      const known = checked.get(first);
      if (known !== undefined && bytesEqual(known.raw, raw)) return known.id;
      let digits = '';
      for (const byte of raw) digits += hexOfByte[byte] as string;
      const id = (form.test(digits) ? digits : asUuid(digits)) as T;
      if (!form.test(id)) return malformed(at, 'an id');
      checked.set(first, { id, raw: new Uint8Array(raw) });
      return id;
    },
  };
}

export function oneOf<const T extends string>(...values: readonly T[]): Schema<T> {
  return {
    pack: (value) => values.indexOf(value),
    unpack: (raw, at) =>
      (typeof raw === 'number' ? values[raw] : undefined) ?? malformed(at, `one of ${values.join(', ')}`),
  };
}

export function list<T>(item: Schema<T>, itemsMax: number): Schema<readonly T[]> {
  return {
    pack: (value) => value.map((each) => item.pack(each)),
    unpack: (raw, at) => {
      if (!Array.isArray(raw) || raw.length > itemsMax) return malformed(at, `a list of at most ${itemsMax}`);
      return raw.map((each, i) => item.unpack(each, `${at}[${i}]`));
    },
  };
}

export function nullable<T>(inner: Schema<T>): Schema<T | null> {
  return {
    pack: (value) => (value === null ? null : inner.pack(value)),
    unpack: (raw, at) => (raw === null ? null : inner.unpack(raw, at)),
  };
}

/** A field that the last release may not send: it is then read as `fallback`. */
export function optional<T>(inner: Schema<T>, fallback: T): Schema<T> {
  return {
    pack: (value) => inner.pack(value),
    unpack: (raw, at) => (raw === undefined || raw === null ? fallback : inner.unpack(raw, at)),
  };
}

/** A small map from text to text, such as tags. */
export function textMap(entriesMax: number, charsMax: number): Schema<Readonly<Record<string, string>>> {
  const entry = text(charsMax);
  return {
    pack: (value) => Object.entries(value),
    unpack: (raw, at) => {
      if (!Array.isArray(raw) || raw.length > entriesMax)
        return malformed(at, `at most ${entriesMax} entries`);
      return Object.fromEntries(
        raw.map((pair: unknown, i) => {
          if (!Array.isArray(pair) || pair.length !== 2) return malformed(`${at}[${i}]`, 'a pair');
          return [entry.unpack(pair[0], at), entry.unpack(pair[1], at)] as const;
        }),
      );
    },
  };
}

/** Any plain data: the receiver checks it itself. Only the size of the message bounds it. */
export const anything: Schema<unknown> = { pack: (value) => value, unpack: (raw) => raw };

export function struct<T extends object>(fields: { readonly [K in keyof T]-?: Schema<T[K]> }): Schema<T> {
  const entries = Object.entries(fields) as [keyof T & string, Schema<unknown>][];
  return {
    pack: (value) => entries.map(([name, schema]) => schema.pack(value[name])),
    unpack: (raw, at) => {
      if (!Array.isArray(raw)) return malformed(at, 'a structure');
      const value: Record<string, unknown> = {};
      entries.forEach(([name, schema], i) => {
        value[name] = schema.unpack(raw[i], `${at}.${name}`);
      });
      return value as T;
    },
  };
}

type OptionalKey<T> = { [K in keyof T]-?: undefined extends T[K] ? K : never }[keyof T];

/** A structure with further fields that may be left out. Without them it has the bytes of the shorter structure. */
export function extended<T extends object>(
  fields: { readonly [K in Exclude<keyof T, OptionalKey<T>>]: Schema<T[K]> },
  further: { readonly [K in OptionalKey<T>]: Schema<NonNullable<T[K]>> },
): Schema<T> {
  const base = struct<T>(fields as never);
  const { length } = Object.keys(fields);
  const entries = Object.entries(further) as [keyof T & string, Schema<unknown>][];
  return {
    pack: (value) => {
      const packed = base.pack(value) as unknown[];
      entries.forEach(([name, schema], i) => {
        if (value[name] === undefined) return;
        while (packed.length < length + i) packed.push(null);
        packed.push(schema.pack(value[name]));
      });
      return packed;
    },
    unpack: (raw, at) => {
      const value = base.unpack(raw, at) as Record<string, unknown>;
      entries.forEach(([name, schema], i) => {
        const field = (raw as unknown[])[length + i] ?? null;
        if (field !== null) value[name] = schema.unpack(field, `${at}.${name}`);
      });
      return value as T;
    },
  };
}

/** One of several structures, told apart by `kind`. */
export interface Union<T> extends Schema<T> {
  readonly kinds: ReadonlySet<string>;
}

/** Each variant has a number that stands for its `kind` on the wire. Never use a number again for another kind. */
export function union<T extends { readonly kind: string }>(variants: {
  readonly [K in T['kind']]: readonly [number, Schema<Omit<Extract<T, { readonly kind: K }>, 'kind'>>];
}): Union<T> {
  const byKind = new Map<string, readonly [number, Schema<object>]>(Object.entries(variants));
  const byNumber = new Map([...byKind].map(([kind, [number, schema]]) => [number, { kind, schema }]));
  if (byNumber.size < byKind.size)
    throw new Error(`two kinds have one number: ${[...byKind.keys()].join(', ')}`);
  return {
    kinds: new Set(byKind.keys()),
    pack: (value) => {
      const [number, schema] = byKind.get(value.kind) as readonly [number, Schema<object>];
      return [number, schema.pack(value)];
    },
    unpack: (raw, at) => {
      const variant = Array.isArray(raw) && typeof raw[0] === 'number' ? byNumber.get(raw[0]) : undefined;
      if (variant === undefined) return malformed(at, 'a known kind');
      const { kind, schema } = variant;
      return { kind, ...schema.unpack((raw as unknown[])[1], kind) } as unknown as T;
    },
  };
}

export function toBytes<T>(schema: Schema<T>, value: T): Uint8Array {
  return encode(schema.pack(value));
}

/** `what` names the message in the error. @throws MalformedError, and nothing else, whatever the bytes are */
export function fromBytes<T>(schema: Schema<T>, raw: Uint8Array, what: string): T {
  if (!isPlainMessagePack(raw)) return malformed(what, 'MessagePack');
  let decoded: unknown;
  try {
    decoded = decode(raw);
  } catch {
    // A map with the key `__proto__`, or with a key that is not text.
    return malformed(what, 'MessagePack');
  }
  return schema.unpack(decoded, what);
}
