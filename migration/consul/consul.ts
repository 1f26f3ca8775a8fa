// The one way in which a migration sends Consul requests of its own.
//
// Promise: every such request carries the migration token, counts against `migration.limits`, and is repeated while Consul refuses
// it for its rate. A caller always learns whether a request without a response was `unsent`, or may have been applied (`unknown`).
//
// Mechanism: `Consul` waits for the `RequestBudget`, and hands the request to `SourceProxy`, which has the connections. Short
// requests, blocking queries and the requests of clients each have their own connections to Consul.
//
// Invariants:
// C1. Only requests that a client waits for (`forClient`) bypass the budget. Their number follows the clients' traffic.
// C2. A write is sent again only after Consul has refused it for its rate, or if it was unsent. A renewal counts as a read.

import { connectionHint, tlsNames } from '../../compat/text/hints.ts';
import { tooLarge } from '../../compat/proxy/bodies.ts';
import { backoffMs } from '../../src/kernel/backoff.ts';
import { err, ok, type Result } from '../../src/kernel/result.ts';
import type { GatewayPort, SourceSettings } from '../ports/gateway-port.ts';
import { ConnectionError, type Requester, type WireAnswer, type WireRequest } from './http/connection.ts';
import { backoffs, judgeAttempt, limitedAttempts } from './http/retry-policy.ts';
import type { NoAnswer, SourceAnswer, SourceAsker, SourceQuestion } from './proxy/source-proxy.ts';
import { ConsulRequests } from './read/consul-requests.ts';
import { defaultBounds, HttpConsulReader } from './read/http-consul-reader.ts';
import { readingOf, troubleOf, type KeyReading } from './read/key-reading.ts';
import { UrlNames } from './read/url-names.ts';
import { RequestBudget, type BudgetQueue } from './request-budget.ts';
import { gatewayKey } from './rules/gateway-keys.ts';
import { entryOf, isDenied, putOp, readTxnAnswer, txnBody, type TxnAnswer } from './write/consul-txn.ts';
import { ReadMeter, type ReadRate } from './read-meter.ts';

/** `token`: left out, the migration token. `onSend` is called when the request budget lets the request go. */
export type ConsulQuestion = Omit<SourceQuestion, 'token' | 'isOwn' | 'staysAtAddress'> & {
  readonly token?: string;
  readonly onSend?: () => void;
};

/** How the requests of one part of the migration are sent. */
export interface Manner {
  /** `client`: a client waits for the request (C1). Default: `replication`. */
  readonly priority?: BudgetQueue | 'client';
  /** A request fails, instead of going on to the next address, where another cluster could respond. */
  readonly staysAtAddress?: boolean;
  /** Aborts the requests that have no signal of their own. */
  readonly signal?: AbortSignal;
  /** Is awaited before each request, for a further limit. */
  readonly before?: () => Promise<void>;
  /** Is told why a request is delayed, and for how long that reason is worth showing. */
  readonly onDelay?: (reason: string, forMs: number) => void;
  /** Is told of each attempt that was not aborted. */
  readonly onTimed?: (timing: RequestTiming) => void;
}

export interface RequestTiming {
  /** The wait for the request budget. */
  readonly queuedMs: number;
  /** From then until the response. Undefined for a blocking query. */
  readonly tookMs: number | undefined;
  /** `limited`: Consul has refused the request because of its rate limits. */
  readonly outcome: 'answered' | 'unanswered' | 'limited';
}

/** A key below `_gw/` with its text. */
export interface KeyText {
  readonly key: string;
  readonly value: string;
  /** The key's ModifyIndex. 0: it is missing. */
  readonly index: number;
}

/** What all manners of one gateway share. */
interface Shared {
  readonly gateway: Pick<GatewayPort, 'clock' | 'random'>;
  readonly link: SourceAsker;
  readonly settings: Pick<SourceSettings, 'token'>;
  readonly budget: RequestBudget;
  readonly names: UrlNames;
  readonly meter: ReadMeter;
}

/** A shorter wait for the budget is not shown in the status. */
const noticedWaitMs = 100;
const shownMs = 2000;

export function openConsul(
  gateway: Shared['gateway'],
  link: SourceAsker,
  settings: Pick<SourceSettings, 'token' | 'requestsPerSecondMax'>,
): Consul {
  const budget = new RequestBudget(gateway, settings.requestsPerSecondMax);
  link.onClientLimited?.(() => budget.yieldToClients());
  return new Consul(
    { gateway, link, settings, budget, names: new UrlNames(), meter: new ReadMeter(gateway.clock.monoMs) },
    {},
  );
}

export class Consul implements Requester {
  /** Consistent reads of keys and of the catalog. They reject with a ConnectionError. */
  readonly reader: HttpConsulReader;
  /** The same for any other endpoint. */
  readonly requests: ConsulRequests;
  readonly #shared: Shared;
  readonly #manner: Manner;
  #forClient: Consul | undefined;

  constructor(shared: Shared, manner: Manner) {
    this.#shared = shared;
    this.#manner = manner;
    this.reader = new HttpConsulReader(this, defaultBounds, shared.names);
    this.requests = new ConsulRequests(this);
  }

  /** The address in use, for messages. */
  get address(): string {
    return this.#shared.link.address ?? 'Consul';
  }

  /** The migration token; '' for none. */
  get token(): string {
    return this.#shared.settings.token;
  }

  /** The keys that this Consul was found to refuse in URLs. */
  get urlNames(): UrlNames {
    return this.#shared.names;
  }

  /** How many watches the connections can carry. */
  get watchesMax(): number {
    return this.#shared.link.watchesMax ?? 0;
  }

  get readRate(): ReadRate {
    return this.#shared.meter.rate;
  }

  /** The same Consul, with the same budget and connections. */
  with(manner: Manner): Consul {
    return new Consul(this.#shared, { ...this.#manner, ...manner });
  }

  get forClient(): Consul {
    return (this.#forClient ??= this.with({ priority: 'client' }));
  }

  /** Never rejects. */
  async ask({ onSend, ...given }: ConsulQuestion): Promise<SourceAnswer | NoAnswer> {
    const { link, gateway } = this.#shared;
    const { priority = 'replication', staysAtAddress = false, onDelay, onTimed, before } = this.#manner;
    const signal = given.signal ?? this.#manner.signal;
    const question = { ...given, token: given.token ?? this.token, ...(signal && { signal }) };
    if (priority === 'client') return link.ask(question);
    for (let attempt = 1; ; attempt += 1) {
      if (before !== undefined) await before();
      const queuedMs = await this.#untilInBudget(priority, signal);
      const sentMs = gateway.clock.monoMs();
      onSend?.();
      question.watch?.onSend();
      const answer = await link.ask({ ...question, isOwn: true, staysAtAddress });
      this.#shared.meter.add(answer.kind === 'answer' ? answer.body.length : 0);
      const tookMs = question.watch === undefined ? gateway.clock.monoMs() - sentMs : undefined;
      if (answer.kind !== 'answer') {
        if (signal?.aborted !== true && answer.why !== tooLarge)
          onTimed?.({ queuedMs, tookMs, outcome: 'unanswered' });
        return answer;
      }
      const retry = judgeAttempt(answer);
      onTimed?.({
        queuedMs,
        tookMs,
        outcome: retry.retry && retry.limited === true ? 'limited' : 'answered',
      });
      if (!retry.retry || retry.limited !== true) return answer;
      this.#shared.budget.yieldToClients();
      if (attempt >= limitedAttempts || signal?.aborted === true) return answer;
      const waitMs = Math.max(
        retry.notBeforeMs,
        backoffMs(attempt - 1, backoffs.background, gateway.random()),
      );
      onDelay?.(`Consul: ${retry.reason}`, waitMs + shownMs);
      await gateway.clock.sleep(waitMs, signal);
    }
  }

  /** Returns how long it has waited. */
  async #untilInBudget(queue: BudgetQueue, signal: AbortSignal | undefined): Promise<number> {
    const { budget, gateway } = this.#shared;
    const startMs = gateway.clock.monoMs();
    await budget.take(queue, signal);
    const waitedMs = gateway.clock.monoMs() - startMs;
    if (waitedMs >= noticedWaitMs)
      this.#manner.onDelay?.(`own bound of ${budget.perSecond} requests/s`, shownMs);
    return waitedMs;
  }

  /** As `ask`, for readers. Rejects with a ConnectionError if there is no response. */
  async request(request: WireRequest): Promise<WireAnswer> {
    const answer = await this.ask(request);
    if (answer.kind === 'answer')
      return answer.body.length > request.bytesMax ? { kind: 'too-large' } : answer;
    if ((request.signal ?? this.#manner.signal)?.aborted === true)
      throw new ConnectionError('aborted', 'interrupted');
    if (answer.why === tooLarge) return { kind: 'too-large' };
    const hint = connectionHint(answer.why, this.address, tlsNames.migration);
    const where = `${this.address}: ${request.path.split('?')[0] ?? ''}`;
    throw new ConnectionError(
      'unreachable',
      `${where}: ${answer.why}${hint === undefined ? '' : `: ${hint}`}`,
    );
  }

  /** Reads one key consistently. Never rejects. */
  readKey(key: string): Promise<KeyReading> {
    return this.reader.get(key).then(readingOf, troubleOf);
  }

  /** As `readKey`, with one request for up to 64 keys. The readings are in the order of the keys. */
  async readKeys(keys: readonly string[]): Promise<readonly KeyReading[]> {
    const reads = await this.reader.getAll(keys, {}).catch(troubleOf);
    if ('kind' in reads) return keys.map(() => reads);
    // A transaction does not say why it lacks a key. A single read does.
    return Promise.all(
      reads.map(async (read, at) =>
        read.kind === 'denied' ? this.readKey(keys[at] ?? '') : readingOf(read),
      ),
    );
  }

  /** The index of Consul's newest write of any key. Consul responds with it to a read of a missing key. */
  async index(): Promise<Result<number, string>> {
    // If `migration.source` is a gateway, a missing key keeps the index of its first response. So the name changes.
    const reading = await this.readKey(
      `${gatewayKey.absent}-${Math.round(this.#shared.gateway.clock.monoMs())}`,
    );
    if (reading.kind === 'absent') return ok(reading.index);
    return err(reading.kind === 'trouble' ? reading.why : `somebody has written ${reading.entry.key}`);
  }

  /** Sends a transaction (see `txnBody`). Never rejects. */
  async txn(
    body: string,
    token = this.token,
  ): Promise<NoAnswer | (SourceAnswer & { readonly text: string; readonly said: TxnAnswer })> {
    const answer = await this.ask({ method: 'PUT', path: '/v1/txn', body, token });
    if (answer.kind !== 'answer') return answer;
    const text = answer.body.toString();
    return { ...answer, text, said: readTxnAnswer(answer.status, text) };
  }

  /** A missing key has an empty text. Rejects if the key cannot be read. */
  async readText(key: string): Promise<KeyText> {
    const reading = await this.readKey(key);
    if (reading.kind === 'trouble') throw new Error(reading.why);
    if (reading.kind === 'absent') return { key, value: '', index: 0 };
    return { key, value: Buffer.from(reading.entry.value).toString(), index: reading.entry.modifyIndex };
  }

  /**
   * Sets a key if it still has the given index, and if `unchanged` still has its index too. Resolves to the key's new index, or to
   * undefined if either key has changed. Rejects if Consul does not respond, or denies the write.
   */
  async setText(
    { key, value, index }: KeyText,
    { unchanged, flags = 0n }: { readonly unchanged?: KeyText; readonly flags?: bigint } = {},
  ): Promise<number | undefined> {
    const checks = unchanged === undefined || unchanged.index === 0 ? [] : [unchanged];
    const put = {
      kind: 'kv-put',
      key,
      flags,
      value: Buffer.from(value),
      mode: { kind: 'cas', index: 0n },
    } as const;
    const answer = await this.txn(txnBody(checks, [putOp(put, BigInt(index))], []));
    if (answer.kind !== 'answer') throw new Error(answer.why);
    const { said, status, text } = answer;
    const written = said.kind === 'done' ? entryOf(said.results.at(-1), put.value) : undefined;
    if (written !== undefined) return written.modifyIndex;
    const denied = status === 403 || isDenied(text);
    if (said.kind === 'failed' && !denied) return undefined;
    throw new ConnectionError(denied ? 'denied' : 'refused', `${status} ${text.slice(0, 200)}`);
  }
}
