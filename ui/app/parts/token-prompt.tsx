import { useRef } from 'preact/hooks';
import { useRights } from '../rights.ts';
import { token } from '../token.ts';

export function useNeedsToken(): boolean {
  const secret = token.use();
  return useRights().deniesByDefault && secret === '';
}

/** Stands in place of an empty list or a refusal while the prompt is shown. */
export function NothingVisible() {
  return <p class="card">Nothing is visible without a token.</p>;
}

/** Asks for a token where ACLs deny by default, since lists would look empty without one. */
export function TokenPrompt() {
  const needsToken = useNeedsToken();
  const field = useRef<HTMLInputElement>(null);
  if (!needsToken) return null;
  return (
    <form
      class="notice row"
      onSubmit={(event) => {
        event.preventDefault();
        token.set(field.current?.value.trim() ?? '');
      }}
    >
      <label class="grow">
        This datacenter has ACLs. Enter a token to see its services, keys and gateways.
        <input ref={field} type="password" autocomplete="off" required />
      </label>
      <button type="submit" class="main">
        Log in
      </button>
    </form>
  );
}
