import { renderJsonString } from '../../../compat/wire/go-json.ts';
import { base64 } from '../../../compat/wire/kv-json.ts';
import type { SourceAnswer, NoAnswer } from '../../consul/proxy/source-proxy.ts';
import { isNameRefusal } from '../../consul/read/url-names.ts';
import { encodeKeyPath } from '../../../compat/wire/key-path.ts';
import { isPathSafe } from '../../consul/rules/key-rules.ts';
import { entryOf, isDenied, txnBody, type IndexCheck } from '../../consul/write/consul-txn.ts';
import type { LockOp } from '../../locks/rules/lock-ops.ts';
import { sameContent, type Content } from '../rules/reverse-action.ts';
import type { Consul } from '../../consul/consul.ts';

/** A write that Consul refuses unless the key still has this index at Consul (0: is missing). */
export interface Write {
  readonly key: string;
  /** Null: the key is to be removed. */
  readonly content: Content | null;
  readonly index: number;
  /** In place of a compare-and-set: operations on the key's lock, the last of which writes the content. */
  readonly ops?: readonly LockOp[];
  /** The key's CreateIndex at the gateways, if the write is to give it a new one at Consul. */
  readonly born?: number;
}

/** The key of this gateway that each of its transactions writes. `id` is its new value; without one, the key is only checked. */
export interface ProgressWrite {
  readonly key: string;
  readonly index: number;
  readonly id?: string;
}

/**
 * - `done`: `indexes` has the index of each key now, 0 where it was removed; `progress` that of the progress key, 0 where it
 *   was not written;
 * - `changed`: these keys had another index, and nothing was written;
 * - `lock-refused`: an operation on the lock of each of these keys failed, and nothing was written;
 * - `term-changed`: the term key had another index, and nothing was written;
 * - `source-changed`: the progress key had another index, and nothing was written;
 * - `unnameable`: Consul takes no request that names one of the keys, and nothing was written;
 * - `too-large`: the request exceeds a limit of Consul, and nothing was written;
 * - `trouble`: nothing was written;
 * - `unknown`: it may have been written.
 */
export type WriteOutcome =
  | { readonly kind: 'done'; readonly indexes: ReadonlyMap<string, number>; readonly progress: number }
  | { readonly kind: 'changed'; readonly keys: readonly string[] }
  | { readonly kind: 'lock-refused'; readonly reasons: ReadonlyMap<string, string> }
  | { readonly kind: 'term-changed' | 'source-changed' | 'unnameable' | 'too-large' }
  | Failure;

type Failure = { readonly kind: 'unknown' | 'trouble'; readonly why: string };

/** Consul takes 64 operations in a transaction. Two of them check the term key and write the progress key. */
const opsPerTxn = 62;
/** In base64, and with its names, a transaction must stay below `txn_max_req_len`, 512 KiB. */
export const txnValueBytesMax = 300 * 1024;

/** Deletions come last, so that Consul never lacks both the old and the new key of an item that a client has moved. */
const rankOf = ({ born, content }: Write): number => (content === null ? Number.MAX_VALUE : (born ?? 0));

/** Splits writes into transactions. Keys with different `born` get different ones, in the order of `born`. */
export function transactionsOf(writes: readonly Write[]): readonly (readonly Write[])[] {
  const all: Write[][] = [];
  let [ops, bytes] = [Infinity, 0];
  let born: number | undefined;
  for (const write of writes.toSorted((a, b) => rankOf(a) - rankOf(b))) {
    const count = 1 + (isReplacement(write) ? 1 + (write.ops?.length ?? 1) : (write.ops?.length ?? 0));
    const size = (write.content?.value.length ?? 0) + (count - 1) * write.key.length;
    const isLater = born !== undefined && write.content !== null && write.born !== born;
    ({ born } = write);
    if (isLater || ops + count > opsPerTxn || bytes + size > txnValueBytesMax) {
      all.push([]);
      [ops, bytes] = [0, 0];
    }
    all.at(-1)?.push(write);
    ops += count;
    bytes += size;
  }
  return all;
}

/** Writes all keys in one transaction, or none. */
export async function writeTogether(
  consul: Consul,
  termCheck: IndexCheck,
  progress: ProgressWrite,
  writes: readonly Write[],
): Promise<WriteOutcome> {
  const progressOp =
    progress.id === undefined
      ? `{"KV":{"Verb":"check-index","Key":${renderJsonString(progress.key)},"Index":${progress.index}}}`
      : opOf({ key: progress.key, content: textContent(progress.id), index: progress.index });
  const ops = writes.flatMap((write) =>
    opsOf(write).map((text, i) => ({ key: write.key, text, checksIndex: i === 0 })),
  );
  const body = txnBody([termCheck], [...ops.map(({ text }) => text), progressOp], []);
  const answer = await consul.txn(body);
  if (answer.kind !== 'answer') return unanswered(answer);
  const { said } = answer;
  if (answer.status === 413) return { kind: 'too-large' };
  if (isNameRefusal(answer.status, answer.text)) return { kind: 'unnameable' };
  if (said.kind === 'other') return refused(answer);
  if (said.kind === 'failed') {
    const { errors } = said;
    if (errors.length === 0 || errors.some(({ what }) => isDenied(what))) {
      return { kind: 'trouble', why: shown(answer) };
    }
    if (errors.some(({ opIndex }) => opIndex === 0)) return { kind: 'term-changed' };
    if (errors.some(({ opIndex }) => opIndex === ops.length + 1)) return { kind: 'source-changed' };
    const keys: string[] = [];
    const reasons = new Map<string, string>();
    for (const { opIndex, what } of errors) {
      const op = ops[opIndex - 1];
      if (op?.checksIndex === true) keys.push(op.key);
      else if (op !== undefined && !reasons.has(op.key)) reasons.set(op.key, what);
    }
    if (keys.length > 0) return { kind: 'changed', keys };
    return reasons.size > 0 ? { kind: 'lock-refused', reasons } : { kind: 'trouble', why: shown(answer) };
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
      return { kind: 'unknown', why: `no index of ${key} was returned` };
  }
  return { kind: 'done', indexes, progress: progressIndex };
}

/** Writes a value that is too large for a transaction. The term key is read just before. */
export async function writeLarge(
  consul: Consul,
  termCheck: IndexCheck,
  { key, content, index }: Write & { readonly content: Content },
): Promise<WriteOutcome> {
  // The key fits in no URL, and the value in no transaction.
  if (!isPathSafe(key)) return { kind: 'too-large' };
  const term = await consul.readKey(termCheck.key);
  if (term.kind === 'trouble') return { kind: 'trouble', why: term.why };
  if (term.kind === 'absent' || term.entry.modifyIndex !== termCheck.index) return { kind: 'term-changed' };
  const path = `/v1/kv/${encodeKeyPath(key)}?cas=${index}&flags=${content.flags}`;
  const answer = await consul.ask({ method: 'PUT', path, body: content.value });
  if (answer.kind !== 'answer') return unanswered(answer);
  if (answer.status === 413) return { kind: 'too-large' };
  if (answer.status !== 200) return refused(answer);
  if (answer.body.toString().trim() === 'false') return { kind: 'changed', keys: [key] };
  const written = await consul.readKey(key);
  if (written.kind !== 'entry') return { kind: 'unknown', why: 'it could not be read after it was written' };
  // Another client has written it since, and that index must not count as ours.
  if (!sameContent(content, written.entry)) return { kind: 'changed', keys: [key] };
  return { kind: 'done', indexes: new Map([[key, written.entry.modifyIndex]]), progress: 0 };
}

const nothing = new Uint8Array();

function unanswered({ kind, why }: NoAnswer): Failure {
  return { kind: kind === 'unsent' ? 'trouble' : 'unknown', why };
}

/** A server that responds with 500 may already have forwarded the write to a leader that then failed. */
function refused(answer: SourceAnswer): Failure {
  return { kind: answer.status >= 500 ? 'unknown' : 'trouble', why: shown(answer) };
}

function shown({ status, body }: SourceAnswer): string {
  return `${status} ${body.toString().slice(0, 200)}`.trim();
}

function textContent(text: string): Content {
  return { value: Buffer.from(text), flags: 0n };
}

/** Whether Consul still has an earlier key of that name, whose CreateIndex a plain write would keep. */
function isReplacement({ born, index }: Write): boolean {
  return born !== undefined && index > 0;
}

/** The first operation checks the key's index. */
function opsOf(write: Write): readonly string[] {
  const { key, content, index, ops } = write;
  if (content === null || (ops === undefined && !isReplacement(write))) return [opOf(write)];
  const kv = (verb: string, rest: string): string =>
    `{"KV":{"Verb":"${verb}","Key":${renderJsonString(key)}${rest}}}`;
  const value = `,"Value":"${base64(content.value)}","Flags":${content.flags}`;
  const check = index === 0 ? kv('check-not-exists', '') : kv('check-index', `,"Index":${index}`);
  if (ops === undefined) return [check, kv('delete', ''), kv('set', value)];
  return [
    check,
    ...(isReplacement(write) ? [kv('delete', '')] : []),
    ...ops.map((op, i) => {
      const session = op.verb === 'set' ? '' : `,"Session":${renderJsonString(op.session)}`;
      return kv(op.verb, i === ops.length - 1 ? session + value : session);
    }),
  ];
}

function opOf({ key, content, index }: Write): string {
  const name = renderJsonString(key);
  if (content === null) return `{"KV":{"Verb":"delete-cas","Key":${name},"Index":${index}}}`;
  const { value, flags } = content;
  return `{"KV":{"Verb":"cas","Key":${name},"Value":"${base64(value)}","Flags":${flags},"Index":${index}}}`;
}
