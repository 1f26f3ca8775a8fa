import { ConnectionError, type Requester } from '../http/connection.ts';
import { tooLarge } from '../../../compat/proxy/bodies.ts';
import type { SourceAsker } from '../proxy/source-proxy.ts';
import { defaultBounds, HttpConsulReader } from './http-consul-reader.ts';
import { UrlNames } from './url-names.ts';

/** Reads over the client that all parts of a migration share, within its limits. `address` is for messages. */
export function sharedReader(source: SourceAsker, token: string, address = 'Consul'): HttpConsulReader {
  let names = urlNames.get(source);
  if (names === undefined) urlNames.set(source, (names = new UrlNames()));
  return new HttpConsulReader(sharedRequester(source, token, address), defaultBounds, names);
}

/** What each source was found to refuse. Readers are made for single reads. */
const urlNames = new WeakMap<SourceAsker, UrlNames>();

export function sharedRequester(source: SourceAsker, token: string, address = 'Consul'): Requester {
  return {
    address,
    request: async ({ method, path, body, bytesMax, blocksMs, signal }) => {
      const answer = await source.ask({
        method,
        path,
        token,
        bytesMax,
        ...(body === undefined ? {} : { body }),
        ...(blocksMs === undefined ? {} : { blocksMs }),
        ...(signal === undefined ? {} : { signal }),
      });
      if (answer.kind === 'answer') return answer.body.length > bytesMax ? { kind: 'too-large' } : answer;
      if (signal?.aborted === true) throw new ConnectionError('aborted', 'interrupted');
      if (answer.why === tooLarge) return { kind: 'too-large' };
      throw new ConnectionError('unreachable', `${address}: ${path.split('?')[0] ?? path}: ${answer.why}`);
    },
  };
}
