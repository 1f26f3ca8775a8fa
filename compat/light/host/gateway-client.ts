import http from 'node:http';
import https from 'node:https';
import { Readable } from 'node:stream';
import type { AgentConfig } from '../../config/agent-config.ts';
import { readTlsFiles } from '../../config/tls-files.ts';
import type { GatewayCalls, Trouble } from '../gateway-link.ts';
import { agentsPath, answerMsMax, type Answer } from '../protocol.ts';
import { wholeBody } from '../../proxy/bodies.ts';
import type { UpstreamRequest } from '../../proxy/upstream-request.ts';
import { trustMachineAuthorities } from '../../../src/io/host/machine-authorities.ts';

/** `unsent`: the gateway cannot have seen the request. */
export type Sent =
  | { readonly kind: 'response'; readonly stream: http.IncomingMessage }
  | { readonly kind: 'failed'; readonly unsent: boolean; readonly why: string };

/** 256 events and the blocked entries of a host are far less. */
const answerBytesMax = 4 * 1024 * 1024;

/** HTTP connections to gateways. The protocol keeps a connection of its own, which clients' requests cannot use up. */
export class GatewayClient implements GatewayCalls {
  #tls: https.RequestOptions = {};
  readonly #pools = {
    clients: newPools({ maxFreeSockets: 128, timeout: 30_000 }),
    protocol: newPools({ maxFreeSockets: 1 }),
  };

  /** @throws StartupError if the certificates cannot be read */
  constructor(tls: AgentConfig['gatewayTls']) {
    this.renewTls(tls);
  }

  /** Reads the certificates again, for new connections. @throws StartupError */
  renewTls(tls: AgentConfig['gatewayTls']): void {
    if (tls === undefined) return;
    const files = readTlsFiles(tls, 'grapevine.gateways');
    if (files.ca === undefined) trustMachineAuthorities();
    this.#tls = { ...files, ...(tls.serverName !== undefined && { servername: tls.serverName }) };
  }

  close(): void {
    for (const pools of Object.values(this.#pools)) for (const pool of Object.values(pools)) pool.destroy();
  }

  /** Resolves with the beginning of the response. `signal` ends the request, also while its body is read. */
  send(
    gateway: string,
    request: UpstreamRequest,
    signal: AbortSignal,
    use: 'clients' | 'protocol' | 'once',
  ): Promise<Sent> {
    const { method, path, headers, body } = request;
    const isTls = gateway.startsWith('https:');
    const agent = use !== 'once' && this.#pools[use][isTls ? 'https' : 'http'];
    const length = body instanceof Uint8Array ? { 'content-length': body.length } : {};
    const options = { ...(isTls && this.#tls), method, path, agent, headers: { ...headers, ...length } };
    return new Promise((resolve) => {
      if (signal.aborted) return resolve({ kind: 'failed', unsent: true, why: 'no response in time' });
      const sent = (isTls ? https : http).request(gateway, options);
      let isConnected = false;
      // No error is given: Node throws one that reaches a connection which is back in its pool.
      const abort = (): void => void sent.destroy();
      signal.addEventListener('abort', abort, { once: true });
      sent.once('close', () => signal.removeEventListener('abort', abort));
      sent.once('socket', (socket) => {
        if (sent.reusedSocket) isConnected = true;
        else socket.once(isTls ? 'secureConnect' : 'connect', () => (isConnected = true));
      });
      sent.once('response', (stream) => resolve({ kind: 'response', stream }));
      sent.on('error', ({ code, message }: NodeJS.ErrnoException) => {
        const why = signal.aborted ? 'no response in time' : message || String(code);
        resolve({ kind: 'failed', unsent: !isConnected, why });
      });
      if (body === undefined || body instanceof Uint8Array) sent.end(body);
      else Readable.from(body).on('error', abort).pipe(sent);
    });
  }

  /** On a new connection: a gateway then keeps none for the hosts of other gateways. */
  async ready(gateway: string): Promise<Trouble | undefined> {
    const answer = await this.#call(gateway, 'ready', undefined);
    return answer.kind === 'trouble' ? answer : undefined;
  }

  readonly attach: GatewayCalls['attach'] = (gateway, request) => this.#ask(gateway, 'attach', request);

  readonly heartbeat: GatewayCalls['heartbeat'] = (gateway, request) =>
    this.#ask(gateway, 'heartbeat', request);

  async leave(gateway: string, id: string): Promise<boolean> {
    const answer = await this.#call(gateway, 'leave', { id });
    return answer.kind === 'json' && answer.value === true;
  }

  async #ask(gateway: string, name: string, request: object): Promise<Answer | Trouble> {
    const answer = await this.#call(gateway, name, request);
    if (answer.kind === 'trouble') return answer;
    return typeof (answer.value as Answer | null)?.kind === 'string' ? (answer.value as Answer) : notAGateway;
  }

  async #call(
    gateway: string,
    name: string,
    request: object | undefined,
  ): Promise<{ readonly kind: 'json'; readonly value: unknown } | Trouble> {
    const body = request && Buffer.from(JSON.stringify(request));
    const upstream = {
      method: body ? 'PUT' : 'GET',
      path: agentsPath + name,
      headers: {},
      body,
      blocksMs: undefined,
    } as const;
    const late = new AbortController();
    const timer = setTimeout(() => late.abort(), answerMsMax);
    try {
      const sent = await this.send(gateway, upstream, late.signal, body ? 'protocol' : 'once');
      if (sent.kind === 'failed') return { kind: 'trouble', problem: sent.why, responds: false };
      const { statusCode } = sent.stream;
      const text = (await wholeBody(sent.stream, answerBytesMax)).toString();
      if (statusCode === 200) return { kind: 'json', value: JSON.parse(text) };
      const problem = statusCode === 404 ? olderProblem : `${text.slice(0, 300)} (${statusCode})`;
      return { kind: 'trouble', problem, responds: true };
    } catch (error) {
      return error instanceof SyntaxError
        ? notAGateway
        : { kind: 'trouble', problem: 'the response broke off', responds: false };
    } finally {
      clearTimeout(timer);
    }
  }
}

const olderProblem = 'it does not know light agents: upgrade it to this version of Grapevine';

const notAGateway: Trouble = {
  kind: 'trouble',
  problem: 'the response is not that of a gateway',
  responds: false,
};

/** `timeout` closes free connections only: a blocking query may be silent for longer. */
function newPools(limits: http.AgentOptions): Readonly<Record<'http' | 'https', http.Agent>> {
  const options = { keepAlive: true, noDelay: true, ...limits };
  return { http: new http.Agent(options), https: new https.Agent(options) };
}
