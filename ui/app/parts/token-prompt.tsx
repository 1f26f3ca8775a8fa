import { useRef } from 'preact/hooks';
import { useRights } from '../rights.ts';
import { token } from '../token.ts';

/** Asks for a token where ACLs deny by default, since lists would look empty without one. */
export function TokenPrompt() {
  const secret = token.use();
  const { deniesByDefault } = useRights();
  const field = useRef<HTMLInputElement>(null);
  if (!deniesByDefault || secret !== '') return null;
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
