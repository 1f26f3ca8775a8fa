import type { HeldSession } from '../consul.ts';
import { Loaded, Trouble } from '../parts/loaded.tsx';
import { visible } from '../parts/text.ts';
import { WriteDialog } from '../parts/write-dialog.tsx';
import { useGatewayFacts } from '../permissions.ts';
import { token } from '../token.ts';
import { Names } from '../parts/names.tsx';
import { isIncomplete, unlistedLocks, useSessions } from './sessions.ts';
import { plural } from '../../../compat/text/format.ts';

/** Can be confirmed only once the session's keys are known. */
export function EndSession({ id, onClose }: { readonly id: string; readonly onClose: () => void }) {
  const { sessions, locked, readAllKeys } = useSessions();
  const session = sessions.value?.find(({ Session }) => Session === id);
  const isKnown = session !== undefined && !isIncomplete(session);
  return (
    <WriteDialog
      title="End this session?"
      label="End the session"
      isDanger
      write={isKnown ? { method: 'PUT', path: `/v1/session/destroy/${id}` } : undefined}
      onDone={onClose}
      onClose={onClose}
    >
      <Loaded of={sessions}>
        {() =>
          session === undefined ? (
            <p>
              The session has ended, or this token lacks <code>session:read</code> on its node.
            </p>
          ) : (
            <>
              <p>
                <strong>{visible(session.Name)}</strong> <code>{id}</code> on the node {visible(session.Node)}
              </p>
              {isKnown ? (
                <Consequences session={session} />
              ) : (
                <div class="notice">
                  {unlistedLocks().why}, so it is not known yet which keys this session holds.
                  <p class="row">
                    <button type="button" onClick={() => void readAllKeys()}>
                      {unlistedLocks().label}
                    </button>
                  </p>
                </div>
              )}
            </>
          )
        }
      </Loaded>
      {locked?.problem !== undefined && <Trouble problem={locked.problem} />}
    </WriteDialog>
  );
}

function Consequences({ session: { Keys, Behavior } }: { readonly session: HeldSession }) {
  const mayHide = useGatewayFacts().deniesByDefault || token.get() !== '';
  const deletes = Behavior === 'delete';
  return (
    <>
      <p>
        {Keys.length === 0
          ? `It holds no lock${mayHide ? ' that this token may read' : ''}.`
          : deletes
            ? `This releases ${plural(Keys.length, 'lock')} and permanently deletes ${plural(Keys.length, 'key')}:`
            : `This releases ${plural(Keys.length, 'lock')}, and deletes no key:`}
      </p>
      <Names of={Keys} />
      <p class="hint">
        {mayHide &&
          `Locked keys that this token may not read are not listed, and are ${deletes ? 'deleted' : 'released'} too. `}
        A holder that still runs is not stopped. Others can take its locks after the session’s lock delay.
      </p>
    </>
  );
}
