import type { StatusSince } from '../../../compat/incident/bodies.ts';

/** In the browser's time zone. The tooltip has UTC, as logs and commands do. */
export function Time({ of }: { readonly of: string }) {
  return (
    <time dateTime={of} title={of}>
      {new Date(of).toLocaleString()}
    </time>
  );
}

export function Since({ of }: { readonly of: StatusSince }) {
  return (
    <>
      since <Time of={of.Time} />
      {of.OrEarlier && ' or earlier'}
    </>
  );
}
