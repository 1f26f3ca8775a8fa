import type { Command } from 'commander';
import { decodeGoBase64 } from '../../../compat/wire/go-base64.ts';
import { CommandFailure, Misuse, during, warnNoEffect } from '../../../compat/client/failure.ts';
import { boolFlag, textFlag, uintFlag } from '../../../compat/client/flags.ts';
import { addConsulCommand } from '../command.ts';
import { readDataSource } from '../data-source.ts';
import { withoutSlash, writeKey } from './entry.ts';

interface PutFlags {
  readonly acquire?: boolean;
  readonly base64?: boolean;
  readonly cas?: boolean;
  readonly flags?: bigint;
  readonly modifyIndex?: bigint;
  readonly release?: boolean;
  readonly session?: string;
}

export function addKvPut(parent: Command): void {
  addConsulCommand<PutFlags>(parent, 'put', {
    summary: 'Write a value',
    description:
      'Writes the value of a key. DATA is the value itself, @file, or - for stdin; without it the value is empty.',
    operands: 'KEY [DATA]',
    asks: 'datacenter',
    flags: [
      boolFlag('acquire', 'Lock the key for -session.'),
      boolFlag('base64', 'DATA is in base64.'),
      boolFlag('cas', 'Write only if the key still has -modify-index; with 0, only if it does not exist.'),
      uintFlag('flags', 'number', 'A number to keep with the value, for whoever reads it.'),
      uintFlag('modify-index', 'index', 'For -cas.'),
      boolFlag('release', 'Release the lock that -session holds.'),
      textFlag('session', 'id', 'For -acquire and -release.'),
    ],
    after: 'Exit codes: 0 written; 1 not written.',
    run: async ({ flags, operands, api }) => {
      if (operands.length === 0) throw new Misuse('Error! Missing KEY argument');
      if (operands.length > 2) {
        throw new Misuse(`Error! Too many arguments (expected 1 or 2, got ${operands.length})`);
      }
      const key = withoutSlash(operands[0] ?? '');
      const value = valueOf(operands[1] ?? '', flags.base64 === true);
      const way = wayOf(flags);
      warnOfUnused(flags);
      const query = { ...way.query, ...(flags.flags === undefined ? {} : { flags: String(flags.flags) }) };
      const isWritten = await during(
        flags.cas === true ? `Error! Did not write to ${key}` : 'Error! Failed writing data',
        writeKey(api(), operands[0] ?? '', query, value),
      );
      if (!isWritten) throw new CommandFailure(way.refused(key));
      return { text: way.done(key), json: true };
    },
  });
}

interface Way {
  readonly query: Readonly<Record<string, string>>;
  done(key: string): string;
  refused(key: string): string;
}

/** Only the first of -cas, -acquire and -release counts, as in Consul. */
function warnOfUnused({ acquire, cas, modifyIndex, release, session }: PutFlags): void {
  if (modifyIndex !== undefined && cas !== true) warnNoEffect('-modify-index', 'it needs -cas');
  if (session !== undefined && acquire !== true && release !== true)
    warnNoEffect('-session', 'it needs -acquire or -release');
  if (acquire === true && cas === true) warnNoEffect('-acquire', '-cas is given too');
  if (release === true && (cas === true || acquire === true))
    warnNoEffect('-release', `${cas === true ? '-cas' : '-acquire'} is given too`);
}

function wayOf({ acquire, cas, modifyIndex = 0n, release, session }: PutFlags): Way {
  if ((acquire === true || release === true) && (session ?? '') === '') {
    throw new Misuse('Error! Missing -session (required with -acquire and -release)');
  }
  if (cas === true) {
    return {
      query: { cas: String(modifyIndex) },
      done: (key) => `Success! Data written to: ${key}`,
      refused: (key) =>
        `Error! Did not write to ${key}: ${modifyIndex === 0n ? 'CAS performed with index=0 and key already exists.' : 'CAS failed'}`,
    };
  }
  if (acquire === true) {
    return {
      query: { acquire: session ?? '' },
      done: (key) => `Success! Lock acquired on: ${key}`,
      refused: () => 'Error! Did not acquire lock',
    };
  }
  if (release === true) {
    return {
      query: { release: session ?? '' },
      done: (key) => `Success! Lock released on: ${key}`,
      refused: () => 'Error! Did not release lock',
    };
  }
  return {
    query: {},
    done: (key) => `Success! Data written to: ${key}`,
    refused: (key) => `Error! Did not write to ${key}`,
  };
}

/** Consul reports wrong base64, and writes what came before the mistake. This writes nothing then. */
function valueOf(argument: string, isBase64: boolean): Buffer {
  const data = readDataSource(argument, 'Error! ');
  if (!isBase64) return data;
  const decoded = decodeGoBase64(data.toString('latin1'));
  if (!decoded.ok) throw new Misuse(`Error! Cannot base 64 decode data: ${decoded.error}`);
  return Buffer.from(decoded.value);
}
