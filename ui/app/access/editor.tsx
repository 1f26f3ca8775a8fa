import { useState } from 'preact/hooks';
import { ask, useAnswer, type Problem } from '../live.ts';
import { DeleteButton } from '../parts/delete-button.tsx';
import { Loaded, Trouble } from '../parts/loaded.tsx';
import { visible } from '../parts/text.ts';
import { go } from '../place.ts';
import { useRights } from '../rights.ts';
import { token, useStateOfToken } from '../token.ts';
import { edited, idOf, singular, type AclEntry, type AclKind } from './entries.ts';
import { Fields } from './fields.tsx';
import { useUnsaved } from '../unsaved.ts';

/** One token, policy or role. Without an id a new one is made. */
export function Editor({ kind, id }: { readonly kind: AclKind; readonly id: string | undefined }) {
  const path = `/v1/acl/${singular[kind]}${id === undefined ? '' : `/${encodeURIComponent(id)}`}`;
  const stored = useAnswer<AclEntry>(id === undefined ? undefined : path);
  return (
    <Loaded of={id === undefined ? { value: {} } : stored}>
      {(entry) => <Form kind={kind} path={path} entry={entry} isNew={id === undefined} />}
    </Loaded>
  );
}

function Form(props: {
  readonly kind: AclKind;
  readonly path: string;
  readonly entry: AclEntry;
  readonly isNew: boolean;
}) {
  const { kind, path, entry, isNew } = props;
  const { write } = useRights();
  const [problem, setProblem] = useStateOfToken<Problem>();
  const [hasChanges, setChanges] = useState(false);
  useUnsaved(hasChanges);
  const save = async (body: AclEntry): Promise<void> => {
    const secret = token.get();
    const answer = await ask(path, { secret, method: 'PUT', body: JSON.stringify(body) });
    if (!answer.ok) return setProblem(answer.problem);
    // A new token is shown, since its secret is what it was made for.
    const showsIt = isNew && kind === 'tokens';
    return go({ page: 'access', name: showsIt ? `tokens/${idOf(answer.body as AclEntry)}` : kind });
  };
  return (
    <form
      class="card item"
      aria-label={singular[kind]}
      onInput={() => setChanges(true)}
      onSubmit={(event) => {
        event.preventDefault();
        void save(edited(entry, new FormData(event.currentTarget)));
      }}
    >
      {!isNew && <Facts entry={entry} />}
      <Fields kind={kind} entry={entry} isNew={isNew} />
      {problem !== undefined && <Trouble problem={problem} />}
      {write && (
        <div class="row">
          <button type="submit" class="main">
            {isNew ? 'Create' : 'Save'}
          </button>
          {!isNew && (
            <DeleteButton
              what={`this ${singular[kind]}`}
              write={{ method: 'DELETE', path }}
              onDone={() => go({ page: 'access', name: kind })}
            >
              <p>Clients that rely on it lose its permissions at once.</p>
            </DeleteButton>
          )}
        </div>
      )}
    </form>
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
