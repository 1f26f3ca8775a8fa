import { useRef } from 'preact/hooks';
import { token } from '../token.ts';

/** Takes the ACL token that requests of this tab carry. */
export function TokenButton() {
  const secret = token.use();
  const dialog = useRef<HTMLDialogElement>(null);
  const field = useRef<HTMLInputElement>(null);
  const use = (given: string): void => {
    token.set(given.trim());
    dialog.current?.close();
  };
  return (
    <>
      <button type="button" class="small" onClick={() => dialog.current?.showModal()}>
        {secret === '' ? 'Token' : 'Token ✓'}
      </button>
      <dialog ref={dialog} aria-labelledby="token-title">
        <form
          onSubmit={(event) => {
            event.preventDefault();
            use(field.current?.value ?? '');
          }}
        >
          <h2 id="token-title">Token</h2>
          <p class="hint">Its permissions determine what is shown. It is kept for this tab alone.</p>
          <label>
            Secret id
            <input ref={field} type="password" autocomplete="off" defaultValue={secret} />
          </label>
          <p class="row end">
            <button type="button" onClick={() => use('')}>
              Use none
            </button>
            <button type="submit" class="main">
              Use it
            </button>
          </p>
        </form>
      </dialog>
    </>
  );
}
