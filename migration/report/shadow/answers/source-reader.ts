import { tooLarge } from '../../../../compat/proxy/bodies.ts';
import type { Requester } from '../../../consul/http/connection.ts';
import type { SourceAnswer, SourceAsker, SourceQuestion } from '../../../consul/proxy/source-proxy.ts';
import { sharedRequester } from '../../../consul/read/shared-reader.ts';
import { unpackedBytesMax } from '../limits.ts';
import type { SideAnswer } from './normalize.ts';

/** Undefined: Consul did not answer, or with a server error, or refused the request for its rate. */
export async function readSource(
  source: SourceAsker,
  question: Pick<SourceQuestion, 'path' | 'token' | 'signal'>,
): Promise<SideAnswer | 'too-large' | undefined> {
  const answer = await source.ask({ method: 'GET', bytesMax: unpackedBytesMax, ...question });
  if (answer.kind !== 'answer' && answer.why === tooLarge) return 'too-large';
  if (answer.kind !== 'answer' || answer.status >= 500 || answer.status === 429) return undefined;
  const contentType = answer.header('content-type');
  return { status: answer.status, index: indexOf(answer), body: answer.body, contentType };
}

function indexOf(answer: SourceAnswer): number {
  const index = Number(answer.header('x-consul-index') ?? 0);
  return Number.isSafeInteger(index) ? index : 0;
}

export interface SourceConnectionOptions {
  readonly source: SourceAsker;
  readonly address: string;
  readonly token: string;
  /** Resolves when the next request may be made. */
  readonly untilAllowed: () => Promise<void>;
  readonly signal: AbortSignal;
}

/** Consul as a connection, which readers of Consul's whole API take. */
export function sourceConnection(options: SourceConnectionOptions): Requester {
  const { source, address, token, untilAllowed, signal } = options;
  const shared = sharedRequester(source, token, address);
  return {
    address,
    request: async (request) => {
      await untilAllowed();
      return shared.request({ ...request, signal });
    },
  };
}
