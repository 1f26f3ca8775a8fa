import { renderJsonString } from '../../../compat/wire/go-json.ts';
import { base64 } from '../../../compat/wire/kv-json.ts';
import type { SourceAnswer, SourceAsker, NoAnswer } from '../../source/proxy/source-proxy.ts';
import { readKey } from '../../source/read/read-key.ts';
import { isNameRefusal } from '../../source/read/url-names.ts';
import { gatewayKeys } from '../../source/rules/gateway-keys.ts';
import { encodeKeyPath, isPathSafe } from '../../source/rules/key-rules.ts';
import { entryOf, isDenied, readTxnAnswer, txnBody, type IndexCheck } from '../../source/write/consul-txn.ts';
import type { Content } from '../rules/verdict.ts';

/** A write that the source refuses unless the key still has this index there (0: is missing). */
export interface Write {
  readonly key: string;
  /** Null: the key is to be removed. */
  readonly content: Content | null;
  readonly index: number;
}

/** The key of this gateway that each of its transactions writes. `id` is its new value. */
export interface ProgressWrite {
  readonly key: string;
  readonly index: number;
  readonly id: string;
}

/**
 * - `done`: `indexes` has the index of each key now, 0 where it was removed; `progress` that of the progress key, 0 where it
 *   was not written;
 * - `changed`: these keys had another index, and nothing was written;
 * - `term-changed`: the term key had another index, and nothing was written;
 * - `source-changed`: the progress key had another index, and nothing was written;
 * - `unnameable`: the source takes no request that names one of the keys, and nothing was written;
 * - `trouble`: nothing was written;
 * - `unknown`: it may have been written.
 */
export type WriteOutcome =
  | { readonly kind: 'done'; readonly indexes: ReadonlyMap<string, number>; readonly progress: number }
  | { readonly kind: 'changed'; readonly keys: readonly string[] }
  | { readonly kind: 'term-changed' | 'source-changed' | 'unnameable' }
  | Failure;

type Failure = { readonly kind: 'unknown' | 'trouble'; readonly why: string };

export function progressKey(nodeName: string, prefix: string): string {
  return `${gatewayKeys}progress/${nodeName}/${prefix}`;
}

/** Writes all keys in one transaction, or none. */
export async function writeTogether(
  source: SourceAsker,
  token: string,
  termCheck: IndexCheck,
  progress: ProgressWrite,
  writes: readonly Write[],
): Promise<WriteOutcome> {
  const progressOp = opOf({ key: progress.key, content: textContent(progress.id), index: progress.index });
  const body = txnBody([termCheck], [...writes.map(opOf), progressOp], []);
  const answer = await source.ask({ method: 'PUT', path: '/v1/txn', token, body });
  if (answer.kind !== 'answer') return unanswered(answer);
  const said = readTxnAnswer(answer.status, answer.body.toString());
  if (isNameRefusal(answer.status, answer.body.toString())) return { kind: 'unnameable' };
  if (said.kind === 'other') return refused(answer);
  if (said.kind === 'failed') {
    const { errors } = said;
    if (errors.length === 0 || errors.some(({ what }) => isDenied(what))) {
      return { kind: 'trouble', why: shown(answer) };
    }
    if (errors.some(({ opIndex }) => opIndex === 0)) return { kind: 'term-changed' };
    if (errors.some(({ opIndex }) => opIndex === writes.length + 1)) return { kind: 'source-changed' };
    const keys = errors.map(({ opIndex }) => writes[opIndex - 1]?.key).filter((key) => key !== undefined);
    return keys.length === 0 ? { kind: 'trouble', why: shown(answer) } : { kind: 'changed', keys };
  }
  const indexes = new Map(writes.map(({ key }) => [key, 0]));
  let progressIndex = 0;
  for (const result of said.results) {
    const entry = entryOf(result, nothing);
    if (entry?.key === progress.key) progressIndex = entry.modifyIndex;
    else if (entry !== undefined && indexes.has(entry.key)) indexes.set(entry.key, entry.modifyIndex);
  }
  for (const { key, content } of writes) {
    if (content !== null && indexes.get(key) === 0)
      return { kind: 'unknown', why: `no index of ${key} was answered` };
  }
  return { kind: 'done', indexes, progress: progressIndex };
}

/** Writes the progress key alone. Resolves to its new index, or to undefined where it had another one than `index`. */
export async function writeProgress(
  source: SourceAsker,
  token: string,
  { key, index, id }: ProgressWrite,
  flags = 0n,
): Promise<number | undefined> {
  const body = txnBody([], [opOf({ key, content: { ...textContent(id), flags }, index })], []);
  const answer = await source.ask({ method: 'PUT', path: '/v1/txn', token, body });
  if (answer.kind !== 'answer') throw new Error(answer.why);
  const said = readTxnAnswer(answer.status, answer.body.toString());
  if (said.kind === 'other') throw new Error(shown(answer));
  return said.kind === 'done' ? entryOf(said.results[0], nothing)?.modifyIndex : undefined;
}

/** Writes a value that is too large for a transaction. The term key is read just before. */
export async function writeLarge(
  source: SourceAsker,
  token: string,
  termCheck: IndexCheck,
  { key, content, index }: Write & { readonly content: Content },
): Promise<WriteOutcome> {
  if (!isPathSafe(key))
    return { kind: 'trouble', why: 'its key fits in no URL, and its value in no transaction' };
  const held = await readKey(source, token, termCheck.key);
  if (held.kind === 'trouble') return { kind: 'trouble', why: held.why };
  if (held.kind === 'absent' || held.entry.modifyIndex !== termCheck.index) return { kind: 'term-changed' };
  const path = `/v1/kv/${encodeKeyPath(key)}?cas=${index}&flags=${content.flags}`;
  const answer = await source.ask({ method: 'PUT', path, token, body: content.value });
  if (answer.kind !== 'answer') return unanswered(answer);
  if (answer.status !== 200) return refused(answer);
  if (answer.body.toString().trim() === 'false') return { kind: 'changed', keys: [key] };
  const written = await readKey(source, token, key);
  if (written.kind !== 'entry') return { kind: 'unknown', why: 'it could not be read after it was written' };
  return { kind: 'done', indexes: new Map([[key, written.entry.modifyIndex]]), progress: 0 };
}

const nothing = new Uint8Array();

function unanswered({ kind, why }: NoAnswer): Failure {
  return { kind: kind === 'unsent' ? 'trouble' : 'unknown', why };
}

/** A server that answers 500 may have passed the write on before, when its leader went. */
function refused(answer: SourceAnswer): Failure {
  return { kind: answer.status >= 500 ? 'unknown' : 'trouble', why: shown(answer) };
}

function shown({ status, body }: SourceAnswer): string {
  return `${status} ${body.toString().slice(0, 200)}`.trim();
}

function textContent(text: string): Content {
  return { value: Buffer.from(text), flags: 0n };
}

function opOf({ key, content, index }: Write): string {
  const name = renderJsonString(key);
  if (content === null) return `{"KV":{"Verb":"delete-cas","Key":${name},"Index":${index}}}`;
  const { value, flags } = content;
  return `{"KV":{"Verb":"cas","Key":${name},"Value":"${base64(value)}","Flags":${flags},"Index":${index}}}`;
}
