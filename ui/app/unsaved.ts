import { useLayoutEffect } from 'preact/hooks';

let forms = 0;

/** While a form has changes, the pages ask before a link, the Back button, a reload or a logout drops them. */
export function useUnsaved(hasChanges: boolean): void {
  useLayoutEffect(() => {
    if (!hasChanges) return undefined;
    const ask = (event: Event): void => event.preventDefault();
    forms += 1;
    addEventListener('beforeunload', ask);
    return () => {
      forms -= 1;
      removeEventListener('beforeunload', ask);
    };
  }, [hasChanges]);
}

/** Asks the user, if anything is unsaved. */
export function mayDropUnsaved(): boolean {
  return forms === 0 || confirm('Your changes are not saved. Discard them?');
}
