import { setMaxListeners } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { buffer } from 'node:stream/consumers';
import type { ProxiedReply } from '../../http/interceptor.ts';
import type { GatewayLink } from '../gateway-link.ts';
import { nodeHeader } from '../protocol.ts';
import { failure, type ApiRequest } from '../../wire/http.ts';
import { arrived, wholeBody } from '../../proxy/bodies.ts';
import { ownReply, passedHeaders } from '../../proxy/replies.ts';
import { upstreamRequest, type UpstreamRequest } from '../../proxy/upstream-request.ts';
import { anonymousSecret } from '../../../src/state/acl/values.ts';
import { CachedAnswers } from './cached-answers.ts';
import type { GatewayClient } from './gateway-client.ts';

export interface GatewayProxyOptions {
  readonly client: GatewayClient;
  readonly link: GatewayLink;
  readonly nodeName: string;
  /** `http_config.use_cache`. */
  readonly usesCache: boolean;
  /** `http_config.response_headers`, in place of the gateway's of the same names. */
  readonly responseHeaders: Readonly<Record<string, string>>;
}

/** The response to a request of the agent itself. */
export interface OwnAnswer {
  readonly status: number;
  readonly body: string;
  readonly header: (name: string) => string | undefined;
}

/** Consul's text, which clients look for. */
export const noServers = 'No known Consul servers';

/** How long a gateway that the agent has left may stay silent on a write or in a response: Consul's `rpc_hold_timeout`. */
const lingerMs = 7000;
/** By these a gateway refuses commands that a foreign page sends to the agent. */
const ofBrowsers = ['origin', 'sec-fetch-site'];
const attemptsMax = 4;
const ownBytesMax = 64 * 1024 * 1024;

/** Forwards requests to the agent's gateway. Reads that are under way follow the agent when it moves. */
export class GatewayProxy {
  readonly #options: GatewayProxyOptions;
  readonly #cache = new CachedAnswers(() => performance.now());
  #tenure = newTenure();

  constructor(options: GatewayProxyOptions) {
    this.#options = options;
  }

  /** To be called when the link has chosen another gateway, or none. */
  moved(): void {
    const ended = this.#tenure;
    this.#tenure = newTenure();
    ended.abort();
  }

  async pass(request: ApiRequest, signal: AbortSignal): Promise<ProxiedReply> {
    const given = upstreamRequest(request, Infinity);
    const length =
      request.header('content-length') ?? (request.header('transfer-encoding') ? undefined : '0');
    const headers = {
      ...given.headers,
      ...this.#ownHeaders(request.token),
      ...Object.fromEntries(
        ofBrowsers.flatMap((name) =>
          request.header(name) === undefined ? [] : [[name, request.header(name)]],
        ),
      ),
      // The gateway can then refuse a body that is too large before it has come.
      ...(length !== undefined && given.body !== undefined && { 'content-length': length }),
    };
    const cached = this.#options.usesCache ? this.#cache.entryOf(request) : undefined;
    const response = await this.#send(
      { ...given, headers, body: await repeatable(given.body, length) },
      signal,
    );
    if (typeof response === 'string') {
      return this.#withHeaders((await cached?.last(signal)) ?? ownReply(failure(500, response)));
    }
    const reply = {
      status: response.statusCode ?? 500,
      headers: passedHeaders(response.rawHeaders),
      body: response,
    };
    if (cached !== undefined) return this.#withHeaders(await cached.keep(reply));
    return this.#withHeaders({ ...reply, body: arrived(response, Infinity) ?? response });
  }

  /** A GET for the agent itself. Undefined: no gateway has responded. */
  async get(
    path: string,
    token: string,
    { clientIp, signal }: OwnOptions = {},
  ): Promise<OwnAnswer | undefined> {
    const headers = {
      ...this.#ownHeaders(token),
      ...(clientIp !== undefined && { 'x-forwarded-for': clientIp }),
    };
    const request = { method: 'GET', path, headers, body: undefined, blocksMs: undefined } as const;
    const response = await this.#send(request, signal ?? AbortSignal.timeout(lingerMs));
    if (typeof response === 'string') return undefined;
    const body = await wholeBody(response, ownBytesMax).catch(() => undefined);
    const header = (name: string): string | undefined => response.headers[name]?.toString();
    return body && { status: response.statusCode ?? 500, body: body.toString(), header };
  }

  /** Without a token of its own a request would get the gateway's default token. */
  #ownHeaders(token: string): Readonly<Record<string, string>> {
    const sent = token || anonymousSecret;
    return {
      // A token in the query may have any characters, and goes first there too.
      'x-consul-token': /^[\t\x20-\xff]+$/.test(sent) && !sent.includes('\x7f') ? sent : anonymousSecret,
      [nodeHeader]: encodeURIComponent(this.#options.nodeName),
    };
  }

  #withHeaders(reply: ProxiedReply): ProxiedReply {
    const own = Object.entries(this.#options.responseHeaders);
    if (own.length === 0) return reply;
    const names = new Set(own.map(([name]) => name.toLowerCase()));
    const kept = reply.headers.filter(
      (_, at) => !names.has(reply.headers[at - (at % 2)]?.toLowerCase() ?? ''),
    );
    return { ...reply, headers: [...kept, ...own.flat()] };
  }

  /** Returns the text of the error if there is no response. A write is sent again only if no gateway can have seen it. */
  async #send(request: UpstreamRequest, signal: AbortSignal): Promise<IncomingMessage | string> {
    const { client, link } = this.#options;
    const isRead = request.method === 'GET';
    for (let attempt = 1; ; attempt++) {
      const gateway = await link.chosen();
      if (gateway === undefined || signal.aborted) return noServers;
      const ending = new AbortController();
      const end = (): void => ending.abort();
      const { signal: tenure } = this.#tenure;
      let response: IncomingMessage | undefined;
      const onMoved = (): void => {
        if (response !== undefined) response.setTimeout(lingerMs, end);
        else if (isRead) end();
        else setTimeout(() => (response === undefined ? end() : undefined), lingerMs).unref();
      };
      const done = (): void => {
        signal.removeEventListener('abort', end);
        tenure.removeEventListener('abort', onMoved);
      };
      signal.addEventListener('abort', end);
      tenure.addEventListener('abort', onMoved);
      const sent = await client.send(gateway, request, ending.signal, 'clients');
      if (sent.kind === 'response') return (response = sent.stream.once('close', done));
      done();
      if (signal.aborted) return noServers;
      // The heartbeat finds out whether the gateway is gone, and then has another one chosen.
      if (!tenure.aborted && link.isAttached) await link.beat();
      const isRepeatable = request.body === undefined || request.body instanceof Uint8Array;
      if (!isRead && !sent.unsent)
        return `rpc error making call: ${gateway}: ${sent.why}; the write may have been applied`;
      if (!isRepeatable || attempt === attemptsMax)
        return sent.unsent ? noServers : `rpc error making call: ${gateway}: ${sent.why}`;
    }
  }
}

interface OwnOptions {
  /** For whom it is asked: prepared queries may sort by it. */
  readonly clientIp?: string | undefined;
  /** Default: a time limit of some seconds. */
  readonly signal?: AbortSignal;
}

function newTenure(): AbortController {
  const tenure = new AbortController();
  // Each request under way listens to it.
  setMaxListeners(0, tenure.signal);
  return tenure;
}

/** Consul's limit for values and transactions. */
const repeatableBytesMax = 512 * 1024;

/** A body of usual size is read first, so that it can go to another gateway if the first is gone. */
async function repeatable(
  body: UpstreamRequest['body'],
  length: string | undefined,
): Promise<UpstreamRequest['body']> {
  if (body === undefined || body instanceof Uint8Array || !(Number(length) <= repeatableBytesMax))
    return body;
  return buffer(body);
}
