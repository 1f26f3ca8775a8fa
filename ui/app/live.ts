import { useEffect, useState } from 'preact/hooks';
import { backoffMs } from '../../src/kernel/backoff.ts';
import { shownDatacenter } from './place.ts';
import { token } from './token.ts';

/** How long the gateway may hold a request that waits for a change. */
const waitSeconds = 60;
/** How long any other answer may take. */
const answerMsMax = 30_000;
/** Between two questions about something that cannot be waited for. */
const unwaitedMs = 5000;
/**
 * A pause for answers that are made of the whole catalog. It may change all the time, and each answer holds up others.
 */
export const wholeCatalogMs = 1000;
/** After a long response the pause grows, so that a page reads about 2 MB/s at most from a busy catalog. */
const charactersPerMs = 2000;
const failedMsMax = 15_000;

/** What a gateway answers to a question, kept up to date. */
export interface Live<T> {
  /** The newest answer. It stays while the gateway cannot be reached. */
  readonly value?: T | undefined;
  /** Why there is no newer answer. */
  readonly problem?: Problem | undefined;
}

export interface Problem {
  /** Status of the answer; 0 when there was none. */
  readonly status: number;
  readonly text: string;
}

/** Whether a known token lacks a permission. An unknown token gets 403 too. */
export function isDenied(problem: Problem | undefined): boolean {
  return problem?.status === 403 && problem.text.includes('Permission denied');
}

export function isUnknownToken(problem: Problem | undefined): boolean {
  return problem?.status === 403 && problem.text.includes('ACL not found');
}

/**
 * Asks for a path, and again whenever the answer changes. One request waits at the gateway while the tab is visible, and
 * none while it is hidden. Without a path nothing is asked. `pauseMs`: between an answer and the next question. Left out, there
 * is none where the gateway waits for a change.
 */
export function useLive<T>(path: string | undefined, pauseMs?: number): Live<T> {
  const [state, setState] = useState<Kept<T>>({ live: {} });
  const secret = token.use();
  useEffect(() => {
    if (path === undefined) return undefined;
    const stop = new AbortController();
    void follow<T>({ path, secret, pauseMs, stop: stop.signal }, (change) =>
      setState((before) => ({
        path,
        secret,
        live: { ...(before.path === path && before.secret === secret && before.live), ...change },
      })),
    );
    return () => stop.abort();
  }, [path, secret, pauseMs]);
  return shown(state, path, secret);
}

interface Kept<T> {
  readonly path?: string;
  readonly secret?: string;
  readonly live: Live<T>;
}

/** Another token's refusal goes at once. Its value stays until the first response, so that forms keep what was typed. */
function shown<T>(kept: Kept<T>, path: string | undefined, secret: string): Live<T> {
  if (kept.path !== path) return {};
  return kept.secret === secret ? kept.live : { value: kept.live.value };
}

interface Followed {
  readonly path: string;
  readonly secret: string;
  readonly pauseMs: number | undefined;
  readonly stop: AbortSignal;
}

async function follow<T>(
  { path, secret, pauseMs, stop }: Followed,
  tell: (change: Live<T>) => void,
): Promise<void> {
  let index = '';
  let failures = 0;
  while (!stop.aborted) {
    if (document.hidden) {
      await untilVisible(stop);
      continue;
    }
    const hidden = new AbortController();
    const hide = (): void => hidden.abort();
    document.addEventListener('visibilitychange', hide);
    const answer = await ask(path, { secret, index, signal: AbortSignal.any([stop, hidden.signal]) });
    document.removeEventListener('visibilitychange', hide);
    if (stop.aborted) return;
    if (hidden.signal.aborted) continue;
    if (!answer.ok) {
      tell({ problem: answer.problem });
      // A missing key can be waited for. After any other failure the next answer comes at once.
      const missingAt = answer.problem.status === 404 ? (answer.headers?.get('X-Consul-Index') ?? '') : '';
      if (missingAt !== '') failures = 0;
      index = missingAt;
      failures += 1;
      await pause(backoffMs(failures - 1, { firstMs: 1000, ceilingMs: failedMsMax }), stop);
      continue;
    }
    failures = 0;
    // The same index can come with another result, when the token's permissions have changed.
    tell({ value: answer.body as T, problem: undefined });
    index = answer.index;
    await pause(Math.max(pauseMs ?? (index === '' ? unwaitedMs : 0), answer.length / charactersPerMs), stop);
  }
}

function untilVisible(stop: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const done = (): void => {
      document.removeEventListener('visibilitychange', done);
      stop.removeEventListener('abort', done);
      resolve();
    };
    document.addEventListener('visibilitychange', done);
    stop.addEventListener('abort', done);
  });
}

function pause(ms: number, stop: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const timer = setTimeout(done, ms);
    function done(): void {
      clearTimeout(timer);
      stop.removeEventListener('abort', done);
      resolve();
    }
    stop.addEventListener('abort', done);
  });
}

export type Answer<T = unknown> =
  | {
      readonly ok: true;
      readonly body: T;
      readonly index: string;
      readonly length: number;
      readonly headers?: Headers;
    }
  | { readonly ok: false; readonly problem: Problem; readonly headers?: Headers };

interface Question {
  readonly secret: string;
  /** Waits for an answer with another index than this; empty: answers at once. */
  readonly index?: string;
  readonly method?: string;
  readonly body?: string | Uint8Array<ArrayBuffer>;
  readonly signal?: AbortSignal;
  /** How long the answer may take, beyond the time that the gateway waits for a change. */
  readonly timeoutMs?: number;
}

/** Asks for a path once, and again when `version` changes. Without a path nothing is asked. */
export function useAnswer<T>(
  path: string | undefined,
  { version = '', timeoutMs = answerMsMax } = {},
): Live<T> {
  const [state, setState] = useState<Kept<T>>({ live: {} });
  const secret = token.use();
  useEffect(() => {
    if (path === undefined) return undefined;
    const stop = new AbortController();
    void ask(path, { secret, timeoutMs, signal: stop.signal }).then((answer) => {
      if (stop.signal.aborted) return;
      setState({ path, secret, live: answer.ok ? { value: answer.body as T } : { problem: answer.problem } });
    });
    return () => stop.abort();
  }, [path, secret, version, timeoutMs]);
  return shown(state, path, secret);
}

/** The flags of a key are read as text: a number would round them, and saving would then change them. */
const flags = /([{,]\s*"Flags":\s*)(\d+)/g;

/** Asks the gateway once for JSON. Never rejects. */
export async function ask(path: string, question: Question): Promise<Answer> {
  const answer = await askText(path, question);
  if (!answer.ok) return answer;
  try {
    return {
      ...answer,
      body: answer.body === '' ? null : JSON.parse(answer.body.replaceAll(flags, '$1"$2"')),
    };
  } catch {
    return {
      ok: false,
      problem: { status: 0, text: 'the response is not JSON: is a proxy in front of the gateway?' },
    };
  }
}

export async function askText(path: string, question: Question): Promise<Answer<string>> {
  const { secret, index = '', method = 'GET', body, signal, timeoutMs = answerMsMax } = question;
  const datacenter = path.startsWith('/v1/') ? shownDatacenter() : '';
  const query = new URLSearchParams({
    ...(index !== '' && { index, wait: `${waitSeconds}s` }),
    ...(datacenter !== '' && { dc: datacenter }),
  }).toString();
  const address = query === '' ? path : `${path}${path.includes('?') ? '&' : '?'}${query}`;
  // A connection may break without a word: then no answer and no error would ever come.
  const late = AbortSignal.timeout(timeoutMs + (index === '' ? 0 : waitSeconds * 1000));
  try {
    const response = await fetch(address, {
      method,
      headers: {
        // Keeps the request out of the report's counts.
        'X-Grapevine-UI': '1',
        ...(secret === '' ? {} : { 'X-Consul-Token': secret }),
        ...(method === 'GET' ? {} : { 'Content-Type': 'application/json' }),
      },
      ...(body === undefined ? {} : { body }),
      signal: signal === undefined ? late : AbortSignal.any([signal, late]),
      cache: 'no-store',
      credentials: 'same-origin',
      redirect: 'error',
    });
    const text = await response.text();
    if (!response.ok) {
      return {
        ok: false,
        problem: { status: response.status, text: text || `status ${response.status}` },
        headers: response.headers,
      };
    }
    const found = response.headers.get('X-Consul-Index') ?? '';
    return { ok: true, body: text, index: found, length: text.length, headers: response.headers };
  } catch {
    const text = late.aborted ? 'the gateway did not answer in time' : 'the gateway cannot be reached';
    return { ok: false, problem: { status: 0, text } };
  }
}
