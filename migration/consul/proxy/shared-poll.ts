import type { Readable } from 'node:stream';
import { beginning } from '../../../compat/proxy/bodies.ts';
import { ownReply, passedHeaders, unreachable } from '../../../compat/proxy/replies.ts';
import type { UpstreamRequest } from '../../../compat/proxy/upstream-request.ts';
import type { PollOutcome } from './shared-waits.ts';
import { codeOf, type Transport } from './transport.ts';

// One blocking query for all clients that wait for the same thing, over HTTP/2 or over a connection of its own.

/**
 * A response up to this size is shared by all clients that wait for it. Each client asks for a longer one itself. The value is an
 * estimate.
 */
const sharedBytesMax = 8 * 1024 * 1024;
/** How a connection fails when Consul or this machine has too many. */
const refusals = new Set(['ECONNRESET', 'EPIPE', 'EMFILE', 'ENFILE', 'EADDRNOTAVAIL']);
const again = { kind: 'again' } as const;

/** Undefined: no stream is free. */
export function pollInStream(
  transport: Transport,
  request: UpstreamRequest,
  signal: AbortSignal,
): Promise<PollOutcome> | undefined {
  const streams = transport.streams('clients');
  return transport
    .watch('clients', request.path, request.headers, request.blocksMs ?? 0, signal)
    ?.then(async ({ headers: { ':status': status, ...fields }, stream }) => {
      transport.sawIndex(request.path, fields['x-consul-index']);
      const outcome = await outcomeOf(Number(status), asInHttp1(fields), fields['x-consul-index'], stream);
      return (Number(status) === 502 || isTooManyConnections(outcome)) && streams?.refused() === true
        ? again
        : outcome;
    })
    .catch(async () => {
      if (!signal.aborted) await streams?.failed();
      return again;
    });
}

/** `refused` is called if the connection was refused, and returns whether the next query has a better chance. */
export async function pollOnConnection(
  transport: Transport,
  request: UpstreamRequest,
  signal: AbortSignal,
  refused: () => boolean,
): Promise<PollOutcome> {
  const failed = (code: string): PollOutcome =>
    refusals.has(code) && !signal.aborted && refused()
      ? again
      : { kind: 'failed', reply: ownReply(unreachable(code)) };
  const sent = await transport.send(request, signal);
  if (sent.kind === 'failed') return failed(sent.code);
  const { status, stream } = sent.response;
  return outcomeOf(status, stream.rawHeaders, stream.headers['x-consul-index'], stream).then(
    (outcome) => (isTooManyConnections(outcome) && refused() ? again : outcome),
    (error: unknown) => failed(codeOf(error)),
  );
}

async function outcomeOf(
  status: number,
  headers: readonly string[],
  indexHeader: unknown,
  stream: Readable,
): Promise<PollOutcome> {
  const index =
    typeof indexHeader === 'string' && /^\d{1,20}$/.test(indexHeader) ? BigInt(indexHeader) : undefined;
  const body = await beginning(stream, sharedBytesMax);
  if (body instanceof Uint8Array)
    return { kind: 'answer', status, index, reply: { status, headers: passedHeaders(headers), body } };
  stream.destroy();
  return { kind: 'large', status, index };
}

function isTooManyConnections(outcome: PollOutcome): boolean {
  return (
    outcome.kind === 'answer' &&
    outcome.status === 429 &&
    Buffer.isBuffer(outcome.reply.body) &&
    outcome.reply.body.includes('connections')
  );
}

/** HTTP/2 has names in lower case. Clients get them as Consul writes them in HTTP/1.1, such as `X-Consul-Index`. */
function asInHttp1(fields: Readonly<Record<string, unknown>>): readonly string[] {
  return Object.entries(fields).flatMap(([name, value]) => [
    name.replaceAll(/(?<=^|-)[a-z]/g, (letter) => letter.toUpperCase()),
    String(value),
  ]);
}
