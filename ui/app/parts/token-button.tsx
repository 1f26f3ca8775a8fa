import { useState } from 'preact/hooks';
import { isUnknownToken, useAnswer } from '../live.ts';
import { token } from '../token.ts';
import { Dialog } from './dialog.tsx';
import { Remember } from './token-prompt.tsx';
import { mayDropUnsaved } from '../unsaved.ts';

/** Takes the ACL token that requests carry, and logs out. */
export function TokenButton() {
  const secret = token.use();
  const [isOpen, setOpen] = useState(false);
  const self = useAnswer<{ readonly SecretID: string }>(secret === '' ? undefined : '/v1/acl/token/self');
  const label = isUnknownToken(self.problem)
    ? 'Token ✕ unknown'
    : self.value?.SecretID === secret
      ? 'Token ✓'
      : 'Token';
  return (
    <>
      <span class="account">
        <button type="button" class="small" onClick={() => setOpen(true)}>
          {label}
        </button>
        {secret !== '' && (
          <button type="button" class="small" onClick={() => mayDropUnsaved() && token.logOut()}>
            Log out
          </button>
        )}
      </span>
      {isOpen && <TokenDialog onClose={() => setOpen(false)} />}
    </>
  );
}

function TokenDialog({ onClose }: { readonly onClose: () => void }) {
  const [secret, setSecret] = useState('');
  const [remember, setRemember] = useState(false);
  const logIn = (): void => {
    token.logIn(secret.trim(), remember);
    onClose();
  };
  return (
    <Dialog
      title="Token"
      onClose={onClose}
      buttons={
        <button type="submit" class="main" disabled={secret.trim() === ''} onClick={logIn}>
          Use it
        </button>
      }
    >
      <p class="hint">
        Its permissions determine what is shown.
        {token.get() !== '' &&
          ` The present token is kept ${token.isRemembered() ? 'in this browser' : 'for this tab alone'}.`}
      </p>
      <label>
        Secret ID
        <input type="password" autocomplete="off" onInput={(event) => setSecret(event.currentTarget.value)} />
      </label>
      <Remember value={remember} onChange={setRemember} />
    </Dialog>
  );
}
