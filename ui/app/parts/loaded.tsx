import type { ComponentChildren } from 'preact';
import { isUnknownToken, type Live, type Problem } from '../live.ts';
import { Prose } from './prose.tsx';
import { NothingVisible, useNeedsToken } from './token-prompt.tsx';

/** What an answer shows, once there is one. A problem stands above the last answer, which may be old then. */
export function Loaded<T>(props: {
  readonly of: Live<T>;
  readonly children: (value: T) => ComponentChildren;
}) {
  const { value, problem } = props.of;
  if (useNeedsToken() && problem?.status === 403) return <NothingVisible />;
  return (
    <>
      {problem !== undefined && <Trouble problem={problem} />}
      {value === undefined
        ? problem === undefined && <p class="hint">Asking the gateway…</p>
        : props.children(value)}
    </>
  );
}

export function Trouble({ problem }: { readonly problem: Problem }) {
  return (
    <p class="notice bad" role="alert">
      <Prose text={problem.text} />
      {problem.status === 403 &&
        (isUnknownToken(problem)
          ? ': this token is unknown or has expired. Enter another with the button “Token”.'
          : ' Enter a token that has this permission with the button “Token”.')}
    </p>
  );
}
