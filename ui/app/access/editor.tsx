import { useEffect, useState } from 'preact/hooks';
import { useAnswer } from '../live.ts';
import { Loaded } from '../parts/loaded.tsx';
import { visible } from '../parts/text.ts';
import { WriteFailure } from '../parts/write-dialog.tsx';
import { go } from '../place.ts';
import { useMayWrite } from '../permissions.ts';
import { token } from '../token.ts';
import { mayDropUnsaved, useUnsaved } from '../unsaved.ts';
import { useWrite } from '../write.ts';
import { DeleteEntry } from './delete-entry.tsx';
import { edited, idOf, isBuiltIn, singular, type AclEntry, type AclKind } from './entries.ts';
import { Fields } from './fields.tsx';
import { creation, entryPath, isMissing, newAccessorId, update } from './writes.ts';

/** One token, policy or role. Without an id a new one is made. */
export function Editor({ kind, id }: { readonly kind: AclKind; readonly id: string | undefined }) {
  const [round, setRound] = useState(0);
  const reload = (): void => setRound(round + 1);
  return id === undefined ? (
    <Form kind={kind} entry={{}} isNew onReload={reload} />
  ) : (
    <Stored key={round} kind={kind} id={id} onReload={reload} />
  );
}

function Stored({
  kind,
  id,
  onReload,
}: {
  readonly kind: AclKind;
  readonly id: string;
  readonly onReload: () => void;
}) {
  const stored = useAnswer<AclEntry>(entryPath(kind, id));
  const [isGone, setGone] = useState<boolean>();
  useEffect(() => {
    setGone(undefined);
    if (stored.problem !== undefined) void isMissing(stored.problem).then(setGone);
  }, [stored.problem]);
  if (stored.problem !== undefined && isGone !== false)
    return isGone ? <p class="card">There is no such {singular[kind]}.</p> : null;
  return (
    <Loaded of={stored}>
      {(entry) => <Form kind={kind} entry={entry} isNew={false} onReload={onReload} />}
    </Loaded>
  );
}

function Form(props: {
  readonly kind: AclKind;
  readonly entry: AclEntry;
  readonly isNew: boolean;
  readonly onReload: () => void;
}) {
  const { kind, entry, isNew, onReload } = props;
  const write = useMayWrite('acl');
  // A token cannot delete itself.
  const mayDelete = !isNew && !isBuiltIn(entry) && entry.SecretID !== token.get();
  const writer = useWrite();
  // The fields keep the version with which they began, even if the entry is read again with another token.
  const [seen] = useState(() => (isNew && kind === 'tokens' ? { AccessorID: newAccessorId() } : entry));
  const [hasChanges, setChanges] = useState(false);
  const [isDeleting, setDeleting] = useState(false);
  useUnsaved(hasChanges);
  const save = (form: FormData): void => {
    const wanted = edited(isNew ? seen : entry, form);
    // A new token is shown, since its secret is what it was made for.
    const name = isNew && kind === 'tokens' ? `tokens/${idOf(seen)}` : kind;
    writer.send(
      isNew ? creation(kind, wanted) : update(kind, seen, wanted),
      (outcome) => outcome.kind === 'done' && go({ page: 'access', name }),
    );
  };
  return (
    <>
      <form
        class="card item"
        aria-label={singular[kind]}
        onInput={() => setChanges(true)}
        onSubmit={(event) => {
          event.preventDefault();
          if (write) save(new FormData(event.currentTarget));
        }}
      >
        {!isNew && <Facts entry={entry} />}
        <Fields kind={kind} entry={seen} isNew={isNew} />
        <WriteFailure of={writer} />
        {!write && <p class="hint">You may not change ACLs here.</p>}
        {write && (
          <div class="row">
            <button type="submit" class="main" aria-disabled={writer.isSending}>
              {isNew ? 'Create' : 'Save'}
            </button>
            {!isNew && (
              <button
                type="button"
                disabled={writer.isSending}
                onClick={() => mayDropUnsaved() && onReload()}
              >
                Load the present version
              </button>
            )}
            {mayDelete && (
              <button
                type="button"
                class="danger quiet"
                disabled={writer.isSending}
                onClick={() => setDeleting(true)}
              >
                Delete
              </button>
            )}
          </div>
        )}
      </form>
      {isDeleting && <DeleteEntry kind={kind} entry={seen} onClose={() => setDeleting(false)} />}
    </>
  );
}

/** What the form does not change. */
function Facts({ entry }: { readonly entry: AclEntry }) {
  const { AccessorID, SecretID, Local, ExpirationTime, TemplatedPolicies } = entry;
  const [showsSecret, setShowsSecret] = useState(false);
  const reveal = (
    <button type="button" class="small" onClick={() => setShowsSecret(true)}>
      Show the secret
    </button>
  );
  const facts = {
    [AccessorID === undefined ? 'ID' : 'Accessor ID']: <code>{idOf(entry)}</code>,
    'Secret ID': SecretID && (showsSecret ? <code>{visible(SecretID)}</code> : reveal),
    Scope: AccessorID && (Local === true ? 'this datacenter' : 'all datacenters'),
    Expires: ExpirationTime && new Date(ExpirationTime).toLocaleString(),
    'Templated policies': visible(
      TemplatedPolicies?.map(({ TemplateName }) => TemplateName).join(', ') ?? '',
    ),
  };
  return (
    <dl class="meta">
      {Object.entries(facts).map(
        ([name, value]) =>
          value && (
            <div key={name}>
              <dt>{name}</dt>
              <dd>{value}</dd>
            </div>
          ),
      )}
    </dl>
  );
}
