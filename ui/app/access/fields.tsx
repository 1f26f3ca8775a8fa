import { useState } from 'preact/hooks';
import { useAnswer } from '../live.ts';
import { Search } from '../parts/list.tsx';
import { Loaded } from '../parts/loaded.tsx';
import { visible } from '../parts/text.ts';
import { identitiesText, isBuiltIn, type AclEntry, type AclKind, type AclLink } from './entries.ts';

/** The fields of a token, policy or role. Their names are those of the API. */
export function Fields(props: { readonly kind: AclKind; readonly entry: AclEntry; readonly isNew: boolean }) {
  const { kind, entry, isNew } = props;
  const { services, nodes } = identitiesText(entry);
  return (
    <>
      {kind !== 'tokens' && <Text label="Name" name="Name" value={entry.Name} />}
      <Text label="Description" name="Description" value={entry.Description} />
      {kind === 'policies' ? (
        <>
          <label>
            Rules (HCL or JSON)
            <textarea
              name="Rules"
              rows={10}
              readOnly={isBuiltIn(entry)}
              spellcheck={false}
              defaultValue={entry.Rules ?? ''}
            />
          </label>
          <Text
            label="Datacenters"
            name="Datacenters"
            value={entry.Datacenters?.join(' ')}
            hint="Empty: all datacenters"
          />
        </>
      ) : (
        <>
          <Links name="Policies" linked={entry.Policies ?? []} />
          {kind === 'tokens' && <Links name="Roles" linked={entry.Roles ?? []} />}
          <Text
            label="Service identities"
            name="ServiceIdentities"
            value={services}
            hint="For example: web db:dc1,dc2"
          />
          <Text label="Node identities" name="NodeIdentities" value={nodes} hint="For example: host-1:dc1" />
        </>
      )}
      {kind === 'tokens' && isNew && (
        <>
          <Text label="Expires after" name="ExpirationTTL" value="" hint="For example 12h. Empty: never" />
          <label class="check">
            <input type="checkbox" name="Local" /> Valid in this datacenter only
          </label>
        </>
      )}
    </>
  );
}

function Text(props: {
  readonly label: string;
  readonly name: string;
  readonly value: string | undefined;
  readonly hint?: string;
}) {
  const { label, name, value = '', hint } = props;
  return (
    <label>
      {label}
      <input type="text" name={name} defaultValue={value} autocomplete="off" spellcheck={false} />
      {hint !== undefined && <span class="hint">{hint}</span>}
    </label>
  );
}

/** A list is searched once it has more entries. */
const unsearchedMax = 12;

/** A box for each policy or role. A link to one that the list lacks is shown too, so that saving keeps it. */
function Links({
  name,
  linked,
}: {
  readonly name: 'Policies' | 'Roles';
  readonly linked: readonly AclLink[];
}) {
  const listed = useAnswer<readonly AclLink[] | null>(`/v1/acl/${name.toLowerCase()}`);
  const [search, setSearch] = useState('');
  const isLinked = (id: string): boolean => linked.some(({ ID }) => ID === id);
  return (
    <fieldset>
      <legend>{name}</legend>
      <Loaded of={listed}>
        {(all) => {
          const links = [...linked, ...(all ?? []).filter(({ ID }) => !isLinked(ID))];
          return (
            <>
              <input type="hidden" name={name} value="" />
              {links.length === 0 && <p class="hint">None exist yet.</p>}
              {links.length > unsearchedMax && (
                <Search label={`Search ${name.toLowerCase()}`} value={search} onChange={setSearch} />
              )}
              <div class="choices">
                {links.map(({ ID, Name }) => (
                  <label key={ID} class="check" hidden={!Name.toLowerCase().includes(search.toLowerCase())}>
                    <input type="checkbox" name={name} value={ID} defaultChecked={isLinked(ID)} />{' '}
                    {visible(Name)}
                  </label>
                ))}
              </div>
            </>
          );
        }}
      </Loaded>
    </fieldset>
  );
}
