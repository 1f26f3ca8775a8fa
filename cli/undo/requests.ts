import { valueOf, type KvEntry } from '../consul/kv/entry.ts';
import { jsonOf, keyPath, unexpected, type Api } from '../../compat/client/api.ts';
import { CommandFailure } from '../../compat/client/failure.ts';
import type { StatusView } from '../../compat/routes/grapevine/status-problems.ts';
import type { Change, PresentKey } from './plan.ts';

/** A page of the largest values must fit into one string. */
const keysPerPage = '500';
/** What every Consul takes in a transaction by default, with room for base64. */
const [opsMax, txnBytesMax] = [64, 256 * 1024];

const writtenMeanwhile = 'written meanwhile';

/** The pages need not show one moment, since each write has its own condition. */
export async function presentKeys(api: Api, prefix: string): Promise<ReadonlyMap<string, PresentKey>> {
  // A client without a token is not told that a list is filtered, but the read of one key is denied.
  const probe = await api.ask('GET', keyPath(prefix || '_'));
  if (probe.status === 403) throw unexpected(probe.status, probe.body);
  const keys = new Map<string, PresentKey>();
  for (let page: Record<string, string | undefined> = { limit: keysPerPage }; ;) {
    const query = { recurse: '', consistent: '', ...page };
    const { status, headers, body } = await api.ask('GET', keyPath(prefix), { query });
    // While Consul owns some of the keys, there are no pages.
    if (status === 409 && 'limit' in page) {
      page = {};
      continue;
    }
    if (status !== 200 && status !== 404) throw unexpected(status, body);
    if (headers['x-consul-results-filtered-by-acls'] === 'true')
      throw new CommandFailure(
        'ACLs hide some of the keys: use a token that may read and write all of the prefix',
      );
    const entries = status === 404 ? [] : jsonOf<readonly KvEntry[]>(body);
    for (const entry of entries) {
      const { Key, Flags, Session = '', ModifyIndex } = entry;
      keys.set(Key, {
        value: valueOf(entry),
        flags: BigInt(Flags),
        session: Session,
        index: BigInt(ModifyIndex),
      });
    }
    const after = new URLSearchParams(/\?([^>]*)>/.exec(String(headers['link']))?.[1]).get('after');
    if (after === null) return keys;
    page = { limit: keysPerPage, after };
  }
}

/** Empty without `operator:read`. The writes to such a prefix are then refused, and named. */
export async function followedPrefixes(api: Api): Promise<readonly string[]> {
  const { status, body } = await api.ask('GET', '/v1/grapevine/status');
  const { Copies = [] } = status === 200 ? jsonOf<StatusView>(body) : {};
  return Copies.flatMap(({ Of, Prefix }) => (Of === 'keys' ? Prefix : []));
}

/** Learns of each change: `problem` says why it was not made. */
export type Outcome = (change: Change, problem?: string) => void;

export async function writeChanges(api: Api, changes: readonly Change[], outcome: Outcome): Promise<void> {
  let [batch, bytes] = [[] as Change[], 0];
  for (const change of changes) {
    const size = change.key.length + (change.wanted?.value.length ?? 0);
    if (batch.length === opsMax || bytes + size > txnBytesMax) {
      await writeBatch(api, batch, outcome);
      [batch, bytes] = [[], 0];
    }
    batch.push(change);
    bytes += size;
  }
  await writeBatch(api, batch, outcome);
}

/**
 * A refused transaction has changed nothing, and is sent again in halves. That finds the keys that were written meanwhile, and
 * the borders between owners and between phases, without the permission to list those.
 */
async function writeBatch(api: Api, batch: readonly Change[], outcome: Outcome): Promise<void> {
  const [first] = batch;
  if (first === undefined) return;
  const ops = batch.map(({ key, now, wanted }) => ({
    KV: {
      Verb: wanted ? 'cas' : 'delete-cas',
      Key: key,
      Index: now?.index ?? 0,
      ...(wanted && { Flags: wanted.flags, Value: Buffer.from(wanted.value).toString('base64') }),
    },
  }));
  const { status, body } = await api.ask('PUT', '/v1/txn', { body: ops });
  if (status === 200) return batch.forEach((change) => outcome(change));
  if (!isRefusal(status)) throw unexpected(status, body);
  if (batch.length === 1)
    return outcome(first, status === 413 ? await writeLarge(api, first) : problemOf(status, body));
  await writeBatch(api, batch.slice(0, batch.length >> 1), outcome);
  await writeBatch(api, batch.slice(batch.length >> 1), outcome);
}

/** For a value that base64 makes too long for a transaction. */
async function writeLarge(api: Api, { key, now, wanted }: Change): Promise<string | undefined> {
  if (wanted === undefined) return 'its name is too long';
  const query = { cas: String(now?.index ?? 0), flags: String(wanted.flags) };
  const { status, body } = await api.ask('PUT', keyPath(key), { query, body: Buffer.from(wanted.value) });
  if (status === 200) return body.toString().trim() === 'true' ? undefined : writtenMeanwhile;
  if (isRefusal(status)) return problemOf(status, body);
  throw unexpected(status, body);
}

function problemOf(status: number, body: Buffer): string {
  const text = body.toString().trim();
  const what = text.startsWith('{')
    ? jsonOf<{ Errors?: { What: string }[] }>(body).Errors?.[0]?.What
    : undefined;
  return what?.endsWith('index is stale') ? writtenMeanwhile : (what ?? `${status} ${text}`);
}

/** After a 507 the run goes on, because its deletions may make room for a second run. */
function isRefusal(status: number): boolean {
  return [301, 400, 403, 409, 413, 507].includes(status);
}
