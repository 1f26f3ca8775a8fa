import type { KeyEntry } from '../consul.ts';
import { useLive, wholeCatalogMs } from '../live.ts';
import { Loaded } from '../parts/loaded.tsx';
import { plural, visible } from '../parts/text.ts';
import { WriteDialog } from '../parts/write-dialog.tsx';
import { go } from '../place.ts';
import { folderOf, keyPath } from '../value.ts';
import { KeyNames } from './key-names.tsx';

/** The count is complete, because only a token that may write every key of a folder can delete the folder. */
export function DeleteFolder({ prefix, onClose }: { readonly prefix: string; readonly onClose: () => void }) {
  const path = `${keyPath(prefix)}?recurse`;
  const entries = useLive<readonly KeyEntry[]>(path, wholeCatalogMs);
  const count = entries.problem === undefined ? entries.value?.length : undefined;
  return (
    <WriteDialog
      title={`Delete the folder ${visible(prefix)}?`}
      label={count ? `Delete ${plural(count, 'key')}` : 'Delete'}
      isDanger
      write={count ? { method: 'DELETE', path } : undefined}
      onDone={() => go({ page: 'keys', name: folderOf(prefix) })}
      onClose={onClose}
    >
      {entries.problem?.status === 404 ? (
        <p>The folder has no keys any more.</p>
      ) : (
        <Loaded of={entries}>
          {(all) => {
            const locked = all.filter(({ Session }) => Session).map(({ Key }) => Key);
            return (
              <>
                <p>This permanently deletes {plural(all.length, 'key')}, subfolders included.</p>
                <p class={locked.length === 0 ? '' : 'notice'}>
                  {locked.length === 0
                    ? 'No key is locked.'
                    : `${plural(locked.length, 'key is', 'keys are')} locked. Another client can take a deleted lock while its holder still works.`}
                </p>
                <KeyNames keys={locked} />
              </>
            );
          }}
        </Loaded>
      )}
    </WriteDialog>
  );
}
