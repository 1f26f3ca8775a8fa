import { useState } from 'preact/hooks';

/** Deletes with the second press. */
export function DeleteButton({ onConfirm }: { readonly onConfirm: () => void }) {
  const [asked, setAsked] = useState(false);
  return (
    <button
      type="button"
      class="danger quiet"
      onClick={() => (asked ? onConfirm() : setAsked(true))}
      onBlur={() => setAsked(false)}
    >
      {asked ? 'Delete permanently?' : 'Delete'}
    </button>
  );
}
