import type { ComponentChildren } from 'preact';
import { addressOf, leaveFor, type Place } from '../place.ts';

/** Leads to a place of these pages, without loading them anew. */
export function Link(props: {
  readonly to: Place;
  readonly current?: boolean;
  readonly children: ComponentChildren;
}) {
  const { to, current, children } = props;
  const follow = (event: MouseEvent): void => {
    // With a key held the browser opens a tab or a window.
    if (event.button !== 0 || event.metaKey || event.ctrlKey || event.shiftKey || event.altKey) return;
    event.preventDefault();
    leaveFor(to);
  };
  return (
    <a
      href={addressOf(to)}
      onClick={follow}
      {...(current === true ? { 'aria-current': 'page' as const } : {})}
    >
      {children}
    </a>
  );
}
