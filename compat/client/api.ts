import type { IncomingHttpHeaders, IncomingMessage } from 'node:http';
import type { Readable } from 'node:stream';
import { err, ok, type Result } from '../../src/kernel/result.ts';
import { parseJson, renderJson } from '../wire/go-json.ts';
import { readConsulEnvironment } from './consul-environment.ts';
import { CommandFailure } from './failure.ts';
import type { ClientFlags } from './client-flags.ts';
import { noteHint } from './hints.ts';
import { hintOfAnswer, openClient, type ClientKind, type HttpClient } from './http-client.ts';
import { wholeStep } from './interrupt.ts';
import { Chunks } from '../../src/kernel/chunks.ts';

export interface ApiFlags extends ClientFlags {
  readonly datacenter?: string;
  readonly namespace?: string;
  readonly partition?: string;
  readonly stale?: boolean;
}

export interface ApiAnswer {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
}

export interface ApiRequest {
  /** A value of `''` is a parameter that says all by its name; a list gives a parameter several times. */
  readonly query?: Readonly<Record<string, string | readonly string[] | undefined>>;
  /** Buffers are sent as they are, everything else as JSON. */
  readonly body?: unknown;
  readonly signal?: AbortSignal | undefined;
}

export interface StreamRequest extends Omit<ApiRequest, 'body'> {
  readonly body?: Readable;
}

/** How a command sends its requests, and how they fail. */
export interface ApiManner {
  readonly kind: ClientKind;
  /** The time limit of `attempt`, `checked` and `begin`. If omitted: none. */
  readonly answerMsMax?: number;
  /** What is thrown for unusable flags, and by `checked`. */
  readonly Failure: new (message: string) => Error;
}

/** A schema of zod. */
export interface Form<T> {
  parse(value: unknown): T;
}

const ofCommands: ApiManner = { kind: 'command', Failure: CommandFailure };

/**
 * The HTTP API of a gateway or of Consul, as a command asks it. Each request is sent once. Commands that read a whole Consul, and
 * need a rate limit and retries, use `migration/consul/http/connection.ts` instead.
 */
export class Api {
  readonly #client: HttpClient;
  readonly #manner: ApiManner;
  readonly #flags: ApiFlags;

  constructor(flags: ApiFlags, env: Readonly<NodeJS.ProcessEnv> = process.env, manner = ofCommands) {
    const client = openClient(flags, env, manner.kind);
    if (!client.ok) throw new manner.Failure(client.error);
    this.#manner = manner;
    this.#client = client.value;
    const set = readConsulEnvironment(env);
    const [namespace, partition] = [flags.namespace || set.namespace, flags.partition || set.partition];
    this.#flags = { ...flags, ...(namespace ? { namespace } : {}), ...(partition ? { partition } : {}) };
  }

  /** The same gateway, asked with another token. */
  withToken(token: string): Api {
    const { tokenFile: _, ...flags } = this.#flags;
    return new Api({ ...flags, token }, { ...process.env, CONSUL_HTTP_TOKEN_FILE: '' }, this.#manner);
  }

  /** Sends the path as it is, without a datacenter or namespace. Never rejects. */
  attempt(method: string, path: string, body?: string): Promise<Result<ApiAnswer, string>> {
    return this.#client.request(method, path, body, this.#timeLimit);
  }

  /** As `attempt`, for the status of a GET. Undefined: there is no response. */
  async statusOf(path: string): Promise<number | undefined> {
    const answer = await this.attempt('GET', path);
    return answer.ok ? answer.value.status : undefined;
  }

  /** As `attempt`, for a GET whose body the caller reads or drops. */
  begin(path: string): Promise<Result<IncomingMessage, string>> {
    return this.#client.open('GET', path, undefined, this.#timeLimit);
  }

  /** As `attempt`: a GET, or with `content` a PUT. Rejects unless the response has status 200, and JSON of this form. */
  async checked<T>(path: string, form: Form<T>, content?: object): Promise<T> {
    const answer = await this.attempt(content ? 'PUT' : 'GET', path, content && JSON.stringify(content));
    if (!answer.ok) throw new this.#manner.Failure(answer.error);
    const decoded = decode(answer.value, form);
    if (decoded.ok) return decoded.value;
    throw new this.#manner.Failure(`${this.#client.target.shown}${path} ${decoded.error}`);
  }

  get #timeLimit(): AbortSignal | undefined {
    const { answerMsMax } = this.#manner;
    return answerMsMax === undefined ? undefined : AbortSignal.timeout(answerMsMax);
  }

  /** Any response, whatever its status. */
  async ask(method: string, path: string, request: ApiRequest = {}): Promise<ApiAnswer> {
    const body =
      request.body === undefined || Buffer.isBuffer(request.body)
        ? request.body
        : Buffer.from(renderJson(request.body));
    const send = () =>
      this.#client.request(method, this.#target(method, path, request), body, request.signal);
    const answer = await (method === 'GET' ? send() : wholeStep(send));
    if (!answer.ok) throw new CommandFailure(answer.error);
    return answer.value;
  }

  /** A response with status 200 that is long, or does not end by itself. */
  async stream(method: string, path: string, request: StreamRequest = {}): Promise<IncomingMessage> {
    const target = this.#target(method, path, request);
    const opened = await this.#client.open(method, target, request.body, request.signal);
    if (!opened.ok) throw new CommandFailure(opened.error);
    if (opened.value.statusCode === 200) return opened.value;
    const chunks = new Chunks();
    for await (const chunk of opened.value) chunks.push(chunk as Buffer);
    const { statusCode: status = 0, headers } = opened.value;
    const body = Buffer.concat(chunks.take());
    noteHint(hintOfAnswer(this.#client.target, { status, headers, body }));
    throw unexpected(status, body);
  }

  /** The body of a response with status 200; any other status is a failure. */
  async done(method: string, path: string, request: ApiRequest = {}): Promise<Buffer> {
    const { status, body } = await this.ask(method, path, request);
    if (status === 200) return body;
    throw unexpected(status, body);
  }

  /** The JSON of a response with status 200. Integers above 2^53 are bigints. */
  async json<T>(method: string, path: string, request: ApiRequest = {}): Promise<T> {
    return jsonOf<T>(await this.done(method, path, request));
  }

  /** The JSON of one of Grapevine's own endpoints. They take no datacenter or namespace, and their refusals are sentences. */
  async own<T>(method: string, path: string, body?: object): Promise<T> {
    const bytes = await this.#own(method, path, body);
    try {
      return JSON.parse(bytes.toString()) as T;
    } catch {
      throw notJson(bytes);
    }
  }

  /** The same indented, for `-json`. It stays text, so that no number is rounded. */
  async ownText(path: string): Promise<string> {
    return (await this.#own('GET', `${path}${path.includes('?') ? '&' : '?'}pretty`)).toString().trimEnd();
  }

  async #own(method: string, path: string, body?: object): Promise<Buffer> {
    const send = () => this.#client.request(method, path, body && JSON.stringify(body));
    const answer = await (onlyReads(method, path, body) ? send() : wholeStep(send));
    if (!answer.ok) throw new CommandFailure(answer.error, 1, 'passing');
    const { status, body: bytes } = answer.value;
    if (status === 200) return bytes;
    const said = bytes.toString().trim();
    if (status === 404 && (said === '' || /not a recognized HTTP API endpoint/.test(said))) {
      throw new CommandFailure(
        'the server is not a Grapevine gateway, or is an older one: it does not know this request',
      );
    }
    throw new CommandFailure(
      said === '' ? `Unexpected response code: ${status}` : said,
      1,
      kindOf(answer.value),
    );
  }

  #target(method: string, path: string, request: Pick<ApiRequest, 'query'>): string {
    const { datacenter, namespace, partition, stale } = this.#flags;
    const query = new URLSearchParams();
    const parameters = {
      dc: datacenter,
      ns: namespace,
      partition,
      ...(method === 'GET' && stale === true ? { stale: '' } : {}),
      ...request.query,
    };
    for (const [name, value] of Object.entries(parameters)) {
      for (const each of typeof value === 'object' ? value : value === undefined ? [] : [value]) {
        query.append(name, each);
      }
    }
    return query.size === 0 ? path : `${path}?${query.toString()}`;
  }
}

/** The error continues a sentence about the server, such as "responds 403 Permission denied". */
export function decode<T>({ status, body }: ApiAnswer, form: Form<T>): Result<T, string> {
  const text = body.toString();
  if (status !== 200) return err(`responds ${status} ${text.slice(0, 300).trim()}`);
  try {
    return ok(form.parse(JSON.parse(text)));
  } catch {
    // The body may hold secrets, and is not shown.
    return err('does not respond as Consul does');
  }
}

function kindOf({ status, headers }: ApiAnswer): CommandFailure['kind'] {
  const told = headers['x-grapevine-problem'];
  const isPassing = told === 'passing' || status === 429 || (status >= 500 && status !== 501);
  return isPassing ? 'passing' : 'lasting';
}

/** Dry runs and comparisons are sent with PUT. They can take minutes, and an interrupt need not wait for them. */
function onlyReads(method: string, path: string, body: object = {}): boolean {
  const isDryRun = Object.entries(body).some(([name, value]) => /^dryRun$/i.test(name) && value === true);
  return method === 'GET' || isDryRun || path === '/v1/grapevine/migration/verify';
}

/** The failure of a request that got this response. */
export function unexpected(status: number, body: Buffer): CommandFailure {
  return new CommandFailure(`Unexpected response code: ${status} (${body.toString().trim()})`);
}

/** The gateway that flags and environment name. */
export function openApi(flags: ApiFlags): Api {
  return new Api(flags);
}

// oxlint-disable-next-line no-unnecessary-type-parameters -- the server is trusted to respond in this form
export function jsonOf<T>(body: Buffer): T {
  const parsed = parseJson(body.toString());
  if (parsed.ok) return parsed.value as T;
  throw notJson(body);
}

function notJson(body: Buffer): CommandFailure {
  return new CommandFailure(`the response is not JSON: ${JSON.stringify(body.toString().slice(0, 80))}`);
}

/** The URL path of a key or a prefix. Slashes stay, since they are part of the path. */
export function keyPath(key: string): string {
  return `/v1/kv/${key.split('/').map(encodeURIComponent).join('/')}`;
}
