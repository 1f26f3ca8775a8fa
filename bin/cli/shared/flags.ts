import { InvalidArgumentError, Option } from 'commander';
import { nsPerMs, parseGoDuration } from '../../../compat/wire/go-duration.ts';
import { parseGoBool } from './argv.ts';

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
    if (/^[+-]?\d{1,15}$/.test(value)) return Number(value);
    throw new InvalidArgumentError('it must be a whole number.');
  });
}

/** A number of up to 64 bits. */
export function uintFlag(name: string, argument: string, help: string): Option {
  return textFlag(name, argument, help).argParser((value: string) => {
    if (/^\d{1,20}$/.test(value) && BigInt(value) < 1n << 64n) return BigInt(value);
    throw new InvalidArgumentError('it must be a whole number from 0 to 18446744073709551615.');
  });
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
