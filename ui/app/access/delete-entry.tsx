import { plural } from '../../../compat/text/format.ts';
import { useAnswer } from '../live.ts';
import { Loaded } from '../parts/loaded.tsx';
import { Names } from '../parts/names.tsx';
import { visible } from '../parts/text.ts';
import { Users, useUsers } from '../parts/users.tsx';
import { WriteDialog } from '../parts/write-dialog.tsx';
import { go } from '../place.ts';
import { grantsOf, idOf, labelOf, singular, type AclEntry, type AclKind } from './entries.ts';
import { deletion } from './writes.ts';

type Entries = readonly AclEntry[] | null;

/** Can be confirmed only once it is known who uses the entry. */
export function DeleteEntry(props: {
  readonly kind: AclKind;
  readonly entry: AclEntry;
  readonly onClose: () => void;
}) {
  const { kind, entry, onClose } = props;
  const tokens = useAnswer<Entries>(kind === 'tokens' ? undefined : '/v1/acl/tokens');
  const roles = useAnswer<Entries>(kind === 'policies' ? '/v1/acl/roles' : undefined);
  const clients = useUsers('token', kind === 'tokens' ? idOf(entry) : undefined);
  const isKnown =
    kind === 'tokens'
      ? clients.isSettled
      : tokens.value !== undefined && (kind === 'roles' || roles.value !== undefined);
  const users = isKnown ? usersOf(entry, tokens.value ?? [], roles.value ?? []) : undefined;
  return (
    <WriteDialog
      title={`Delete the ${singular[kind]} ${visible(labelOf(entry))}?`}
      label="Delete permanently"
      isDanger
      write={isKnown ? deletion(kind, entry) : undefined}
      onDone={() => go({ page: 'access', name: kind })}
      onClose={onClose}
    >
      {kind === 'tokens' ? (
        <>
          <Users {...clients} />
          <TokenUse entry={entry} />
        </>
      ) : (
        <Loaded of={{ value: users, problem: tokens.problem ?? roles.problem }}>
          {(names) => (
            <>
              <p>
                {names.length === 0
                  ? 'No token or role in this datacenter uses it.'
                  : `It stops applying at once to ${plural(names.length, 'token or role', 'tokens and roles')}:`}
              </p>
              <Names of={names} />
              <p class="hint">Local tokens of other datacenters and binding rules are not listed.</p>
            </>
          )}
        </Loaded>
      )}
    </WriteDialog>
  );
}

/** The roles and tokens that link to a policy or role, and the tokens of those roles. */
function usersOf(
  entry: AclEntry,
  tokens: readonly AclEntry[],
  roles: readonly AclEntry[],
): readonly string[] {
  const ids = new Set([idOf(entry)]);
  const isUser = ({ Policies, Roles }: AclEntry): boolean =>
    [...(Policies ?? []), ...(Roles ?? [])].some(({ ID }) => ids.has(ID));
  const linking = roles.filter(isUser);
  for (const role of linking) ids.add(idOf(role));
  return [
    ...linking.map((role) => `role ${labelOf(role)}`),
    ...tokens.filter(isUser).map((each) => `token ${labelOf(each)}`),
  ];
}

function TokenUse({ entry }: { readonly entry: AclEntry }) {
  const grants = grantsOf(entry);
  return (
    <>
      <p>Clients that use it are refused at once.{grants.length > 0 && ' It gives them:'}</p>
      <Names of={grants} />
    </>
  );
}
