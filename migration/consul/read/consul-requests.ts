import { renderJson } from '../../../compat/wire/go-json.ts';
import type { Result } from '../../../src/kernel/result.ts';
import { ConnectionError, type Requester, type WireAnswer } from '../http/connection.ts';
import { addressHint } from '../../../compat/text/hints.ts';
import type { ReadMeta, ReadOptions } from './consul-reader.ts';

export type Answer = Extract<WireAnswer, { kind: 'answer' }>;

/** The fraction of a wait that Consul adds at random before it responds. */
const jitterShare = 1 / 16;

/** Requests to Consul's API whose trouble is a ConnectionError that names the address and the path. */
export class ConsulRequests {
  readonly #requester: Requester;

  constructor(requester: Requester) {
    this.#requester = requester;
  }

  get address(): string {
    return this.#requester.address;
  }

  /** `path` has a query already. A response of any status. */
  get(path: string, bytesMax: number, { waiting, signal }: ReadOptions = {}): Promise<WireAnswer> {
    const blocks = waiting !== undefined && waiting.index > 0;
    return this.#requester.request({
      method: 'GET',
      path: blocks ? `${path}&index=${waiting.index}&wait=${waiting.waitMs}ms` : path,
      bytesMax,
      ...(blocks ? { blocksMs: Math.ceil(waiting.waitMs * (1 + jitterShare)) } : {}),
      ...(blocks && waiting.watch && { watch: waiting.watch }),
      ...(signal === undefined ? {} : { signal }),
    });
  }

  /** As `get`, and the response must be 200 and within the bound. */
  async getWhole(path: string, bytesMax: number, options?: ReadOptions): Promise<Answer> {
    const answer = this.expectWhole(await this.get(path, bytesMax, options), path);
    this.expect200(answer, path);
    return answer;
  }

  /** A transaction that only reads. */
  txn(operations: readonly unknown[], bytesMax: number, signal?: AbortSignal): Promise<WireAnswer> {
    const request = { method: 'PUT', path: '/v1/txn?consistent', body: renderJson(operations) } as const;
    return this.#requester.request({ ...request, bytesMax, ...(signal === undefined ? {} : { signal }) });
  }

  /** Asks what the token may do. Consul has no other way to tell a token that may not read policies. */
  authorize(questions: readonly unknown[], bytesMax: number, signal?: AbortSignal): Promise<WireAnswer> {
    const request = { method: 'POST', path: '/v1/internal/acl/authorize' } as const;
    const body = renderJson(questions);
    return this.#requester.request({
      ...request,
      body,
      bytesMax,
      ...(signal === undefined ? {} : { signal }),
    });
  }

  put(path: string, body: string, bytesMax: number): Promise<WireAnswer> {
    return this.#requester.request({ method: 'PUT', path, body, bytesMax });
  }

  expectWhole(answer: WireAnswer, path: string): Answer {
    if (answer.kind === 'answer') return answer;
    throw this.trouble('bad-answer', path, 'the answer is too large');
  }

  expect200(answer: Answer, path: string): void {
    if (answer.status === 200) return;
    const line = bodyText(answer).split('\n')[0]?.slice(0, 200) ?? '';
    const kind = answer.status === 401 || answer.status === 403 ? 'denied' : 'refused';
    const hint = addressHint(answer.status, line, this.address);
    throw this.trouble(
      kind,
      path,
      `${answer.status} ${line}`.trim() + (hint === undefined ? '' : ` (${hint})`),
    );
  }

  decode<T>(decoded: Result<T, string>, path: string): T {
    if (decoded.ok) return decoded.value;
    throw this.trouble('bad-answer', path, decoded.error);
  }

  trouble(
    kind: 'denied' | 'refused' | 'bad-answer' | 'unnameable',
    path: string,
    why: string,
  ): ConnectionError {
    return new ConnectionError(kind, `${this.address}: ${path.split('?')[0] ?? path}: ${why}`);
  }
}

export function bodyText(answer: Answer): string {
  return answer.body.toString('utf8');
}

export function metaOf(answer: Answer): ReadMeta {
  const header = answer.header('x-consul-index') ?? '';
  const index = /^\d+$/.test(header) ? Number(header) : Number.NaN;
  return {
    index: Number.isSafeInteger(index) ? index : null,
    knownLeader: answer.header('x-consul-knownleader') === 'true',
    filtered: answer.header('x-consul-results-filtered-by-acls') === 'true',
  };
}

/** Consul's 404 for a missing key has an index. The 404 of a load balancer has none, and says nothing about keys. */
export function isConsul404(answer: Answer): boolean {
  return answer.status === 404 && answer.header('x-consul-index') !== undefined;
}
