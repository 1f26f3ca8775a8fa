import { InvalidArgumentError, Option } from 'commander';
import { nsPerMs, parseGoDuration } from '../wire/go-duration.ts';
import { parseGoBool, type FlagKind } from './argv.ts';

/** A flag with one value; given twice, the last one counts, as in Consul. */
export function textFlag(name: string, argument: string, help: string): Option {
  return new Option(`${name.length === 1 ? '-' : '--'}${name} <${argument}>`, help);
}

/** A flag that may be given several times; its values keep their order. */
export function listFlag(name: string, argument: string, help: string): Option {
  return textFlag(name, argument, `${help} Can be given several times.`).argParser(
    (value: string, before: readonly string[] | undefined) => [...(before ?? []), value],
  );
}

export function intFlag(name: string, argument: string, help: string): Option {
  return textFlag(name, argument, help).argParser((value: string) => {
    const size = Number(goInteger(value.replace(/^[+-]/, '')));
    if (Number.isSafeInteger(size)) return value.startsWith('-') ? 0 - size : size;
    throw new InvalidArgumentError('it must be a whole number.');
  });
}

/** A number of up to 64 bits. */
export function uintFlag(name: string, argument: string, help: string): Option {
  return textFlag(name, argument, help).argParser((value: string) => {
    const parsed = goInteger(value);
    if (parsed !== undefined && parsed < 1n << 64n) return parsed;
    throw new InvalidArgumentError('it must be a whole number from 0 to 18446744073709551615.');
  });
}

/** Without a sign, as Go's flags read it: `42`, `0x2a`, `0b101010`, `0o52` and `052` are the same. */
function goInteger(text: string): bigint | undefined {
  if (/^0[0-7]+$/.test(text)) return BigInt(`0o${text}`);
  return /^(?:\d+|0x[\da-f]+|0b[01]+|0o[0-7]+)$/i.test(text) ? BigInt(text) : undefined;
}

/** On when given; `-name=false` turns off what a file turned on. */
export function boolFlag(name: string, help: string): Option {
  const option = new Option(`--${name} [bool]`, help).argParser((value: string) => {
    const parsed = parseGoBool(value);
    if (parsed !== undefined) return parsed;
    throw new InvalidArgumentError('it must be true or false.');
  });
  // Commander would take `no-merge` for the opposite of a flag `merge`.
  option.negate = false;
  return option;
}

const spelledOut = new WeakSet<Option>();

/** As `boolFlag`, for a flag that takes a text in Consul: its value may also be the next word. */
export function boolTextFlag(name: string, help: string): Option {
  const option = boolFlag(name, help);
  spelledOut.add(option);
  return option;
}

export function kindOfFlag(option: Option): FlagKind {
  if (option.required) return 'value';
  if (!option.optional) return 'switch';
  return spelledOut.has(option) ? 'boolean-text' : 'boolean';
}

/** `key=value` pairs, several of them. */
export function pairsFlag(name: string, help: string): Option {
  return textFlag(name, 'key=value', `${help} Can be given several times.`).argParser(
    (value: string, before: Readonly<Record<string, string>> | undefined) => {
      const at = value.indexOf('=');
      if (at === -1) throw new InvalidArgumentError(`Missing "=" value in argument: ${value}`);
      return { ...before, [value.slice(0, at)]: value.slice(at + 1) };
    },
  );
}

/** A duration as Go writes it, in milliseconds. */
export function durationFlag(name: string, help: string): Option {
  return textFlag(name, 'duration', help).argParser((value: string) => {
    const parsed = parseGoDuration(value);
    if (parsed.ok) return parsed.value / nsPerMs;
    throw new InvalidArgumentError('it must be a duration, such as 10s or 1m30s.');
  });
}

/** `key:value` pairs, several of them. */
export function mapFlag(name: string, help: string): Option {
  return textFlag(name, 'key:value', `${help} Can be given several times.`).argParser(
    (value: string, before: Readonly<Record<string, string>> | undefined) => {
      const colon = value.indexOf(':');
      const [key, item] = colon === -1 ? [value, ''] : [value.slice(0, colon), value.slice(colon + 1)];
      return { ...before, [key]: item };
    },
  );
}

export type Format = 'json' | 'pretty';

export function formatFlag(): Option {
  return textFlag('format', 'format', 'pretty, as Consul prints it, or json.')
    .default('pretty')
    .argParser((value: string): Format => {
      if (value === 'pretty' || value === 'json') return value;
      throw new InvalidArgumentError('it must be pretty or json.');
    });
}
