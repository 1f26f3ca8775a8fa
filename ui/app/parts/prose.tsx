import { visible } from './text.ts';

/** A message of the gateway, in which backticks mark commands. */
export function Prose({ text }: { readonly text: string }) {
  return (
    <>
      {visible(text)
        .split(/`([^`]+)`/)
        .map((part, at) => (at % 2 === 1 ? <code key={at}>{part}</code> : part))}
    </>
  );
}

/** What the gateway says is missing from a response. */
export function Notes({ of }: { readonly of: readonly string[] }) {
  return of.map((note) => (
    <p key={note} class="hint">
      <Prose text={note} />
    </p>
  ));
}
