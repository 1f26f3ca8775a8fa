import { keyPath, type Api } from '../../compat/client/api.ts';
import { CommandFailure, Misuse } from '../../compat/client/failure.ts';
import type { KeyHistoryBody, PurgeBody } from '../../compat/incident/bodies.ts';
import { printable } from '../../compat/text/table.ts';
import { expectOperands, type Call, type Printed } from '../consul/command.ts';
import { readKeys, withoutSlash, writeKey, type KvEntry } from '../consul/kv/entry.ts';
import { changesBelowText, changesOfKeyText } from './history-text.ts';

export interface HistoryFlags {
  readonly recurse?: boolean;
  readonly limit?: number;
  readonly restore?: bigint;
  readonly purge?: boolean;
}

export async function kvHistory({ flags, operands, api }: Call<HistoryFlags>): Promise<Printed> {
  const { recurse = false, purge = false, restore, limit = '' } = flags;
  expectOperands(operands, 1);
  const key = withoutSlash(operands[0] ?? '');
  if (restore !== undefined && (recurse || purge))
    throw new Misuse('-restore takes one key. For a prefix, use "grapevine kv undo" with an archive.');
  // An unset variable in a script must not purge everything.
  if (purge && !operands[0]) throw new Misuse('-purge needs a prefix, or / for all keys');
  if (key === '' && !recurse && !purge) throw new Misuse('Error! Missing KEY argument');
  if (restore !== undefined) return restoreVersion(api(), key, Number(restore));
  if (purge) {
    const json = await api().own<PurgeBody>('DELETE', `${historyPath(key)}?recurse`);
    for (const name of json.Left)
      console.error(
        `Warning: ${printable(name)} has left the fleet, and was not purged. Delete history.db* in its data directory.`,
      );
    return {
      text: `The history below ${JSON.stringify(key)} is purged at ${json.Servers.join(', ')}.`,
      json,
    };
  }
  const json = await api().own<KeyHistoryBody>(
    'GET',
    `${historyPath(key)}?limit=${limit}${recurse ? '&recurse' : ''}`,
  );
  return { text: recurse ? changesBelowText(json) : changesOfKeyText(key, json), json };
}

function historyPath(key: string): string {
  return keyPath(key).replace('/v1/', '/v1/grapevine/history/');
}

async function restoreVersion(api: Api, key: string, version: number): Promise<Printed> {
  const name = printable(key);
  const { Server, Changes } = await api.own<KeyHistoryBody>('GET', `${historyPath(key)}?version=${version}`);
  const found = Changes.flatMap(({ Before, After }) => [Before, After]).find(
    (each) => each?.Version === version,
  );
  if (found?.Value === undefined)
    throw new CommandFailure(
      `${Server} has no version ${version} of ${name}. Nothing was written. Another server may have it.`,
    );
  const [present] = await readKeys<KvEntry>(api, key, { consistent: '' });
  if (present?.Session)
    throw new CommandFailure(
      `${name} is locked, so its value belongs to the holder of the lock. Nothing was written.`,
    );
  const query = { cas: String(present?.ModifyIndex ?? 0), flags: found.Flags };
  if (!(await writeKey(api, key, query, Buffer.from(found.Value, 'base64'))))
    throw new CommandFailure(
      `Somebody else has just written ${name}. Nothing was written: look at its history again.`,
    );
  return { text: `Success! Version ${version} written to: ${name}`, json: true };
}
