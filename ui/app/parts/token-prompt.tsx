import { useRef, useState } from 'preact/hooks';
import { useGatewayFacts } from '../permissions.ts';
import { token } from '../token.ts';

export function useNeedsToken(): boolean {
  const secret = token.use();
  return useGatewayFacts().deniesByDefault && secret === '';
}

/** Stands in place of an empty list or a refusal while the prompt is shown. */
export function NothingVisible() {
  return <p class="card">Nothing is visible without a token.</p>;
}

/** Asks for a token where ACLs deny by default, since lists would look empty without one. */
export function TokenPrompt() {
  return useNeedsToken() ? <LoginForm /> : null;
}

function LoginForm() {
  const field = useRef<HTMLInputElement>(null);
  const [remember, setRemember] = useState(false);
  return (
    <form
      class="notice"
      onSubmit={(event) => {
        event.preventDefault();
        token.logIn(field.current?.value.trim() ?? '', remember);
      }}
    >
      <label class="grow">
        This datacenter has ACLs. Enter a token to see its services, keys and gateways.
        <input ref={field} type="password" autocomplete="off" required />
      </label>
      <Remember value={remember} onChange={setRemember} />
      <p class="row">
        <button type="submit" class="main">
          Log in
        </button>
      </p>
    </form>
  );
}

export function Remember(props: { readonly value: boolean; readonly onChange: (value: boolean) => void }) {
  return (
    <label class="check">
      <input
        type="checkbox"
        checked={props.value}
        onChange={(event) => props.onChange(event.currentTarget.checked)}
      />{' '}
      Remember it in this browser until I log out
    </label>
  );
}
