import { bytesOf } from '../value.ts';

/** Saves a value as a file, byte for byte. A link to `?raw` would carry no token. `value`: base64. */
export function Download({ name, value }: { readonly name: string; readonly value: string | null }) {
  const save = (): void => {
    const href = URL.createObjectURL(new Blob([bytesOf(value)], { type: 'application/octet-stream' }));
    Object.assign(document.createElement('a'), {
      href,
      download: name.slice(name.lastIndexOf('/') + 1),
    }).click();
    // Some browsers read the address only after they have asked where to save it.
    setTimeout(() => URL.revokeObjectURL(href), 60_000);
  };
  return (
    <button type="button" onClick={save}>
      Download
    </button>
  );
}
