import { setTimeout as delay } from 'node:timers/promises';
import { errorText } from '../../../src/kernel/error-text.ts';
import type { Logger } from '../../../src/kernel/logger.ts';
import type { WatchConfig } from '../../config/resolve-watches.ts';
import { parseJson, renderJson, type JsonObject } from '../../wire/go-json.ts';
import { servedByHeader } from '../../wire/http.ts';
import { runHandler } from './watch-handler.ts';
import { dataOf, pathOf } from './watch-request.ts';
import { isSameAcrossStep, type Watched } from '../../watch/across-step.ts';
import type { IndexStep } from '../../../src/state/migration/rollbacks.ts';

/** The response of this gateway's own API. */
export interface OwnAnswer {
  readonly status: number;
  readonly headers: Readonly<Record<string, string | undefined>>;
  readonly text: string;
}

/** Asks this gateway's own API, until `signal` aborts. */
export type AskOwnApi = (url: string, token: string, signal: AbortSignal) => Promise<OwnAnswer>;

type IsHandled = (eventId: string) => boolean;

/** After the n-th failure in a row a watch pauses for n² times this, up to the maximum: as in Consul. */
const retryMs = 5000;
const retryMsMax = 180_000;

/** Runs the `watches` of the configuration. */
export class Watches {
  readonly #ask: AskOwnApi;
  readonly #log: Logger;
  readonly #rollbacks: () => Promise<readonly IndexStep[]>;
  #ofData = new AbortController();
  /** Undefined: no watch of events runs. */
  #ofEvents: AbortController | undefined;

  constructor(ask: AskOwnApi, log: Logger, rollbacks: () => Promise<readonly IndexStep[]>) {
    this.#rollbacks = rollbacks;
    this.#ask = ask;
    this.#log = log;
  }

  /** Starts these in place of those that ran before. Each handler is told at once what there is. */
  replace(watches: readonly WatchConfig[]): void {
    this.stop();
    this.#start(watches, undefined);
  }

  /**
   * As `replace`, for watches that another agent has run. Data can be told again, but an event must run its handler once. So a watch
   * of events that this agent already runs goes on, and a new one skips the events that `isHandled`.
   */
  takeOver(watches: readonly WatchConfig[], isHandled: IsHandled): void {
    this.#start(watches, isHandled);
  }

  /** Handlers that run already come to their end. */
  stop(): void {
    this.#ofData.abort();
    this.#ofEvents?.abort();
    this.#ofEvents = undefined;
  }

  #start(watches: readonly WatchConfig[], isHandled: IsHandled | undefined): void {
    this.#ofData.abort();
    this.#ofData = new AbortController();
    for (const watch of watches) if (watch.type !== 'event') void this.#run(watch, this.#ofData.signal);
    const ofEvents = watches.filter(({ type }) => type === 'event');
    if (this.#ofEvents !== undefined || ofEvents.length === 0) return;
    this.#ofEvents = new AbortController();
    for (const watch of ofEvents) void this.#run(watch, this.#ofEvents.signal, isHandled);
  }

  async #run(watch: WatchConfig, signal: AbortSignal, isHandled?: IsHandled): Promise<void> {
    let seen: Seen | undefined;
    for (let failures = 0; !signal.aborted;) {
      try {
        seen = await this.#look(watch, seen, signal, isHandled);
        failures = 0;
      } catch (error) {
        if (signal.aborted) return;
        failures += 1;
        const retry = Math.min(retryMs * failures ** 2, retryMsMax);
        const why = errorText(error);
        this.#log.error({ type: watch.type, error: why, retry: `${retry / 1000}s` }, 'Watch errored');
        await delay(retry, undefined, { signal, ref: false }).catch(() => undefined);
      }
    }
  }

  /** Waits for a change and tells the handler of it. */
  async #look(
    watch: WatchConfig,
    before: Seen | undefined,
    signal: AbortSignal,
    isHandled: IsHandled | undefined,
  ): Promise<Seen> {
    const waited = watch.type === 'agent_service' ? 'hash' : 'index';
    const url = `${pathOf(watch)}&${before === undefined ? '' : `${waited}=${before.index}`}`;
    const { status, headers, text } = await this.#ask(url, watch.token, signal);
    signal.throwIfAborted();
    const isAbsentKey = status === 404 && (watch.type === 'key' || watch.type === 'keyprefix');
    if (status !== 200 && !isAbsentKey) throw new Error(`Unexpected response code: ${status} (${text})`);
    const index = headers[waited === 'hash' ? 'x-consul-contenthash' : 'x-consul-index'] ?? '0';
    const gateway = headers[servedByHeader];
    if (index === before?.index) return { ...before, gateway };
    const answer = isAbsentKey ? { ok: true as const, value: null } : parseJson(text);
    if (!answer.ok) throw new Error(answer.error);
    const all = dataOf(watch.type, answer.value, before?.index);
    const unhandled =
      isHandled && (all as readonly JsonObject[]).filter(({ ID }) => !isHandled(ID as string));
    const data = unhandled ?? all;
    const now = { index, data, gateway, json: `${renderJson(data)}\n` };
    if (unhandled?.length === 0) return now;
    if (
      before !== undefined &&
      (isSame(before, now) || (await isSameAcrossStep(before, now, this.#rollbacks)))
    )
      return now;
    // A hash is no index: as in Consul, its handler gets 0.
    await this.#tell(watch, now.json, waited === 'hash' ? '0' : index);
    return now;
  }

  async #tell({ type, handler }: WatchConfig, json: string, index: string): Promise<void> {
    try {
      const output = await runHandler(handler, json, index);
      this.#log.debug({ type, output }, 'watch handler output');
    } catch (error) {
      const why = errorText(error);
      this.#log.error({ type, error: why }, 'Failed to run watch handler');
    }
  }
}

interface Seen extends Watched {
  readonly json: string;
  /** Undefined: this process has served it. */
  readonly gateway: string | undefined;
}

/** Two gateways can show the same entry under different indexes. At one gateway, a new index shows a write. */
function isSame(before: Seen, now: Seen): boolean {
  if (before.gateway === now.gateway) return before.json === now.json;
  const indexes = /"(?:Create|Modify)Index":\d+/g;
  return before.json.replaceAll(indexes, '') === now.json.replaceAll(indexes, '');
}
