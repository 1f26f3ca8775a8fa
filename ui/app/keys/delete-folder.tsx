import { useState } from 'preact/hooks';
import type { KeyEntry } from '../consul.ts';
import { ask, type Problem, useAnswer } from '../live.ts';
import { Loaded } from '../parts/loaded.tsx';
import { visible } from '../parts/text.ts';
import { Users, useUsers } from '../parts/users.tsx';
import { WriteDialog } from '../parts/write-dialog.tsx';
import { go } from '../place.ts';
import { token } from '../token.ts';
import { folderOf, keyPath } from '../value.ts';
import { Names } from '../parts/names.tsx';
import { conflict } from '../write.ts';
import { isGone } from './writes.ts';
import { plural } from '../../../compat/text/format.ts';

interface Holder {
  readonly ID: string;
  readonly Name: string;
  readonly Node: string;
}

const withHolder = ({ Key, Session }: KeyEntry): string => `${Session ?? ''} ${Key}`;

/**
 * The count is complete, because only a token that may write every key of a folder can delete the folder. The question does
 * not change while it is read: it is asked again if the folder has gained a key or a lock.
 */
export function DeleteFolder({ prefix, onClose }: { readonly prefix: string; readonly onClose: () => void }) {
  const path = `${keyPath(prefix)}?recurse`;
  const [round, setRound] = useState(0);
  const entries = useAnswer<readonly KeyEntry[]>(path, { version: String(round) });
  const check = async (): Promise<Problem | undefined> => {
    const now = await ask(path, { secret: token.get() });
    if (!now.ok && now.problem.status !== 404) return now.problem;
    const named = new Set(entries.value?.map(withHolder));
    if (now.ok && (now.body as readonly KeyEntry[]).every((entry) => named.has(withHolder(entry))))
      return undefined;
    setRound(round + 1);
    return conflict('The folder has changed meanwhile, so nothing was deleted. Read the question again.');
  };
  const sessions = useAnswer<readonly Holder[] | null>(
    entries.value?.some(({ Session }) => Session) ? '/v1/session/list' : undefined,
    { version: String(round) },
  );
  const holders = new Map(sessions.value?.map(({ ID, Name, Node }) => [ID, `${Name || ID} on ${Node}`]));
  const clients = useUsers('prefix', prefix);
  const isApplied = () => isGone(`${keyPath(prefix)}?keys`);
  const count = entries.problem === undefined ? entries.value?.length : undefined;
  return (
    <WriteDialog
      title={`Delete the folder ${visible(prefix)}?`}
      label={count ? `Delete ${plural(count, 'key')}` : 'Delete'}
      isDanger
      write={count && clients.isSettled ? { method: 'DELETE', path, check, isApplied } : undefined}
      onDone={() => go({ page: 'keys', name: folderOf(prefix) })}
      onClose={onClose}
    >
      {entries.problem?.status === 404 ? (
        <p>The folder has no keys any more.</p>
      ) : (
        <Loaded of={entries}>
          {(all) => {
            const locked = all.flatMap(({ Key, Session }) =>
              Session ? `${Key}, held by ${holders.get(Session) ?? `the session ${Session}`}` : [],
            );
            return (
              <>
                <p class={locked.length === 0 ? '' : 'notice'}>
                  {locked.length === 0
                    ? 'No key is locked.'
                    : `${plural(locked.length, 'key is', 'keys are')} locked. Another client can take a deleted lock while its holder still works.`}
                </p>
                <Names of={locked} />
                <Users {...clients} />
                <p>This permanently deletes {plural(all.length, 'key')}, subfolders included:</p>
                <Names of={all.map(({ Key }) => Key)} />
              </>
            );
          }}
        </Loaded>
      )}
    </WriteDialog>
  );
}
