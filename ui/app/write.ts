import { useRef, useState } from 'preact/hooks';
import { ask, type Problem } from './live.ts';
import { pageOf } from './place.ts';
import { token, useStateOfToken } from './token.ts';

// Every form and dialog writes through `useWrite`. It is editing, then sending, and then has one of the outcomes below.

export interface Write {
  readonly method: 'PUT' | 'DELETE';
  readonly path: string;
  readonly body?: string | Uint8Array<ArrayBuffer>;
  readonly timeoutMs?: number;
  /** What it means when the gateway responds with `false`. */
  readonly ifRefused?: string;
  /** For a write that has no `cas`: a last look at what it replaces. A problem stops the write. */
  readonly check?: () => Promise<Problem | undefined>;
  /**
   * Whether the stored state is the one that the write asks for. It is asked after a failure, because a response can get lost, and
   * a second attempt then conflicts with the first. Browsers make that second attempt by themselves.
   */
  readonly isApplied?: () => Promise<boolean>;
}

export type Outcome =
  /** There is no body if the response was lost. */
  | { readonly kind: 'done'; readonly body?: unknown }
  | { readonly kind: 'refused' | 'unknown'; readonly problem: Problem };

export interface Writer {
  readonly isSending: boolean;
  /** Of the last write; undefined before the first, and while one is being sent. */
  readonly outcome: Outcome | undefined;
  /** Does nothing while another write is being sent. `then` is not called if the user has left the page. */
  readonly send: (write: Write, then?: (outcome: Outcome) => void) => void;
}

export function useWrite(): Writer {
  // A second click can come before the next rendering.
  const isTaken = useRef(false);
  const [isSending, setSending] = useState(false);
  const [outcome, setOutcome] = useStateOfToken<Outcome>();
  const send: Writer['send'] = (write, then) => {
    if (isTaken.current) return;
    isTaken.current = true;
    setSending(true);
    setOutcome(undefined);
    const [page, secret] = [shownPage(), token.get()];
    const isWanted = (): boolean => shownPage() === page && token.get() === secret;
    void outcomeOf(write, isWanted).then((result) => {
      isTaken.current = false;
      setSending(false);
      setOutcome(result);
      if (shownPage() === page) then?.(result);
    });
  };
  return { isSending, outcome, send };
}

const shownPage = (): string => pageOf(new URL(location.href));

async function outcomeOf(write: Write, isWanted: () => boolean): Promise<Outcome> {
  const outcome = await attempt(write, isWanted);
  if (outcome.kind === 'done' || outcome.problem.status === 403 || !isWanted()) return outcome;
  return (await write.isApplied?.()) === true ? { kind: 'done' } : outcome;
}

async function attempt(write: Write, isWanted: () => boolean): Promise<Outcome> {
  const { path, ifRefused = 'Nothing was changed.', check, ...request } = write;
  const objection = await check?.();
  if (objection !== undefined) return { kind: 'refused', problem: objection };
  if (!isWanted()) return { kind: 'refused', problem: conflict('Nothing was sent.') };
  const answer = await ask(path, { secret: token.get(), ...request });
  if (!answer.ok) return { kind: isRefusal(answer.problem) ? 'refused' : 'unknown', problem: answer.problem };
  return answer.body === false
    ? { kind: 'refused', problem: conflict(ifRefused) }
    : { kind: 'done', body: answer.body };
}

/** Consul responds with 500 to invalid input, but also when its leader changes in the middle of a write. */
function isRefusal({ status, text }: Problem): boolean {
  return status >= 500 ? /\bInvalid\b|Failed to parse/i.test(text) : status !== 0;
}

export function conflict(text: string): Problem {
  return { status: 409, text };
}

export function failureText({ kind, problem }: Exclude<Outcome, { kind: 'done' }>): string {
  return kind === 'refused'
    ? problem.text
    : `The outcome is unknown: ${problem.text}. The change may have been made.`;
}
