import { IncomingMessage } from 'node:http';
import { ByteBudget } from '../../../src/kernel/byte-budget.ts';
import { PlainRequest } from '../plain/plain-request.ts';
import type { HttpRequest } from '../exchange.ts';
import { assert } from '../../../src/kernel/assert.ts';
import { Chunks } from '../../../src/kernel/chunks.ts';
import { DirectRequest } from './direct-request.ts';

export type BodyOutcome =
  | { readonly kind: 'body'; readonly body: Uint8Array }
  /** Above the limit. `bytes` is the declared length, or what had arrived. */
  | { readonly kind: 'too-large'; readonly bytes: number }
  /** Too many large bodies are being received. This one was discarded. */
  | { readonly kind: 'busy' }
  | { readonly kind: 'aborted' };

/**
 * Bodies above the limit are still read to their end, and discarded, up to this size. Most clients read the response
 * only after they have sent everything; if the connection were closed earlier, they would see a reset and not the
 * reason.
 */
export const drainBytesMax = 32 * 1024 * 1024;

/** Bodies up to this size are limited only by the number of connections. */
export const smallBodyBytesMax = 1024 * 1024;

/** For the bytes beyond that size, of all bodies that are being received. */
const receiving = new ByteBudget(128 * 1024 * 1024);

/** Each grant is an object, so a small chunk does not get its own. */
const grantBytesMin = 16 * 1024;

const none = new Uint8Array();

export function hasBody(req: HttpRequest): boolean {
  if (req instanceof PlainRequest) return req.body.length > 0;
  const declared = req.headers['content-length'];
  return declared === undefined ? req.headers['transfer-encoding'] !== undefined : declared !== '0';
}

/** Reads a body up to a limit. What exceeds the limit is never held in memory. */
export function readBody(req: HttpRequest, bytesMax: number, done: (outcome: BodyOutcome) => void): void {
  if (req instanceof PlainRequest) {
    const { body } = req;
    done(body.length > bytesMax ? { kind: 'too-large', bytes: body.length } : { kind: 'body', body });
    return;
  }
  assert(req instanceof IncomingMessage, 'an unknown kind of request');
  const declared = req.headers['content-length'];
  const declaredBytes = declared === undefined ? 0 : Number(declared);
  if (declaredBytes > drainBytesMax && declaredBytes > bytesMax) {
    done({ kind: 'too-large', bytes: declaredBytes });
    return;
  }
  if (!hasBody(req)) {
    done({ kind: 'body', body: none });
    return;
  }
  const chunks = new Chunks();
  let bytes = 0;
  let finished = false;
  let isBusy = false;
  /** The bytes that `receiving` has granted, and those that need no grant. */
  let allowed = smallBodyBytesMax;
  const releases: (() => void)[] = [];
  const discard = (): void => {
    chunks.take();
    for (const release of releases.splice(0)) release();
  };
  const finish = (outcome: BodyOutcome): void => {
    if (finished) return;
    finished = true;
    discard();
    done(outcome);
  };
  const take = (chunk: Uint8Array | null): void => {
    if (chunk === null) {
      if (bytes > bytesMax) finish({ kind: 'too-large', bytes });
      else if (isBusy) finish({ kind: 'busy' });
      else {
        const pieces = chunks.take();
        const body = pieces.length === 1 ? (pieces[0] as Uint8Array) : Buffer.concat(pieces);
        finish({ kind: 'body', body });
      }
      return;
    }
    bytes += chunk.length;
    if (bytes > allowed && bytes <= bytesMax && !isBusy && !finished) {
      const more = Math.max(bytes - allowed, grantBytesMin);
      allowed += more;
      const release = receiving.take(more);
      if (release === undefined) isBusy = true;
      else releases.push(release);
    }
    if (bytes <= bytesMax && !isBusy) chunks.push(chunk);
    else discard();
    if (bytes > drainBytesMax && bytes > bytesMax) finish({ kind: 'too-large', bytes });
  };
  req.on('close', () => finish({ kind: 'aborted' }));
  if (req instanceof DirectRequest && req.divert(take)) return;
  req.on('data', take);
  req.on('end', () => take(null));
}
