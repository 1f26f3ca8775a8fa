import { Readable } from 'node:stream';
import type { ProxiedReply } from '../../../compat/http/interceptor.ts';
import { beginAlone } from '../../../compat/routes/begin-alone.ts';
import { failure, type Reply, type RouteResult } from '../../../compat/wire/http.ts';
import type { ReadView } from '../../../src/state/store.ts';
import { inPieces } from '../../ports/slices.ts';
import { ownReply } from '../../source/proxy/replies.ts';

/** Refuses a request that the source would answer, at a gateway that has no source. `what`: names the request. */
export function noSource(what: string): Reply {
  return failure(
    500,
    `No cluster leader: ${what} is answered by the source Consul in this phase of the migration, and this gateway ` +
      `has none configured (migration.source)`,
  );
}

/** The source's answer as one of this gateway's own, without the headers that this gateway sends itself. */
export async function replyOf(passed: ProxiedReply): Promise<Reply> {
  const headers: Record<string, string> = {};
  let contentType: string | undefined;
  for (let at = 0; at + 1 < passed.headers.length; at += 2) {
    const name = passed.headers[at] as string;
    const value = passed.headers[at + 1] as string;
    const lower = name.toLowerCase();
    if (lower === 'content-type') contentType = value;
    else if (!sentHere.has(lower)) headers[name] = value;
  }
  const body = passed.body instanceof Uint8Array ? passed.body : await bytesOf(passed.body);
  return { kind: 'reply', status: passed.status, body, contentType, headers };
}

const sentHere: ReadonlySet<string> = new Set(['content-length', 'date', 'vary']);

async function bytesOf(stream: AsyncIterable<Uint8Array>): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of Readable.from(stream)) chunks.push(chunk as Uint8Array);
  return Buffer.concat(chunks);
}

/** What a read of this gateway's own route shows now, in place of an answer of the source. */
export async function ownReplyOf(result: RouteResult, view: ReadView): Promise<ProxiedReply> {
  if (result.kind === 'reply') return ownReply(result);
  if (result.kind !== 'read') return ownReply(failure(500, `unexpected result ${result.kind}`));
  const begun = beginAlone(result, view);
  const { status, body, contentType, index, headers } = 'kind' in begun ? await inPieces(begun) : begun;
  const consul = {
    'X-Consul-Index': index > 0 ? String(index) : '1',
    'X-Consul-Knownleader': 'true',
    'X-Consul-Lastcontact': '0',
  };
  return ownReply({ kind: 'reply', status, body, contentType, headers: { ...headers, ...consul } });
}
