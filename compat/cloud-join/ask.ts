import type { Agent } from 'node:http';
import { text } from 'node:stream/consumers';
import { reasonOf } from '../connections/dial.ts';
import { cloudAgent, sendRequest, type UrlRequest } from '../connections/request.ts';
import { answerMsMax } from './arguments.ts';

/** The server responded, but not with success. */
export class RefusedError extends Error {}

/** The metadata of a machine responds at once or never. */
export const metadataMsMax = 2000;

/**
 * The body of a successful response. `what` names the request in an error. No redirect is followed, because it would take the
 * credentials to another server.
 */
export async function ask(
  kind: 'cloud' | 'cloudMetadata',
  what: string,
  address: string | URL,
  request: Omit<UrlRequest, 'signal'> = {},
): Promise<string> {
  const url = new URL(address);
  const signal = AbortSignal.timeout(kind === 'cloud' ? answerMsMax : metadataMsMax);
  const { status, body } = await sendRequest(kind, url, { ...request, signal })
    .then(async (response) => ({ status: response.statusCode ?? 0, body: await text(response) }))
    .catch((cause: unknown) => {
      const why = signal.aborted ? 'no response in time' : reasonOf(cause);
      throw new Error(`${what}: ${url.origin}: ${why}`, { cause });
    });
  if (status < 200 || status > 299) throw new RefusedError(`${what}: ${status} ${body.slice(0, 500)}`);
  return body;
}

/** The agent with which a cloud's library fetches credentials from this URL. */
export function agentFor({ protocol }: Pick<URL, 'protocol'>): Agent {
  return cloudAgent(protocol, answerMsMax);
}
