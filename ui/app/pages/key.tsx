import { useMemo, useState } from 'preact/hooks';
import type { KeyEntry, HeldSession, Why } from '../consul.ts';
import { EndSession } from '../keys/end-session.tsx';
import { HomeNotice, useHome } from '../keys/home.tsx';
import { useEditor } from '../keys/value-field.tsx';
import { type Draft, ValueForm } from '../keys/value-form.tsx';
import { useAnswer, useLive } from '../live.ts';
import { DeleteButton } from '../parts/delete-button.tsx';
import { Link } from '../parts/link.tsx';
import { Loaded } from '../parts/loaded.tsx';
import { MetaList } from '../parts/meta.tsx';
import { visible } from '../parts/text.ts';
import { go, shownDatacenter } from '../place.ts';
import { useMay, useMayWrite, useGatewayFacts } from '../permissions.ts';
import { escapedPath, folderOf, keyPath, readable } from '../value.ts';
import { KeyHeading } from './keys.tsx';
import { Download } from '../keys/download.tsx';
import { KeyHistory } from '../keys/history.tsx';
import { PutBack } from '../keys/put-back.tsx';
import { isGone } from '../keys/writes.ts';
import { useUnsaved } from '../unsaved.ts';

export function KeyPage({ name }: { readonly name: string }) {
  const entry = useLive<readonly [KeyEntry]>(keyPath(name));
  const home = useHome(name);
  const { write } = useGatewayFacts();
  const mayWrite = useMay('key', 'write', name);
  const [draft, setDraft] = useState<Draft>();
  useUnsaved(draft !== undefined);
  const isMissing = entry.problem?.status === 404;
  return (
    <>
      <KeyHeading name={name} />
      {home && <HomeNotice name={name} home={home} />}
      {isMissing && (draft === undefined || entry.value === undefined) ? (
        <p class="card">There is no such key.</p>
      ) : (
        <Loaded of={home === undefined ? {} : isMissing ? { value: entry.value } : entry}>
          {([found]) => (
            <KeyCard
              entry={found}
              isDeleted={isMissing}
              isReadOnly={!write || !mayWrite || home !== null}
              draft={draft}
              onDraft={setDraft}
            />
          )}
        </Loaded>
      )}
      {!mayWrite && home === null && <p class="hint">This token may not change the key.</p>}
      {shownDatacenter() === '' && home === null && (
        <>
          <Origin name={name} version={entry.value?.[0].ModifyIndex} />
          <KeyHistory
            name={name}
            actions={(earlier) => (
              <>
                {write && mayWrite && (
                  <PutBack
                    name={name}
                    earlier={earlier}
                    present={isMissing ? undefined : entry.value?.[0]}
                    onDraft={setDraft}
                  />
                )}
                <Download name={name} value={earlier.Value} />
              </>
            )}
          />
        </>
      )}
    </>
  );
}

function KeyCard(props: {
  readonly entry: KeyEntry;
  readonly isDeleted: boolean;
  readonly isReadOnly: boolean;
  readonly draft: Draft | undefined;
  readonly onDraft: (draft: Draft | undefined) => void;
}) {
  const { entry, isDeleted, isReadOnly } = props;
  const editor = useEditor();
  const value = useMemo(() => readable(entry.Value), [entry.Value]);
  const buttons = !isDeleted && (
    <>
      <Download name={entry.Key} value={entry.Value} />
      {!isReadOnly && (
        <DeleteButton
          what={`the key ${entry.Key}`}
          write={{
            method: 'DELETE',
            path: `${keyPath(entry.Key)}?cas=${entry.ModifyIndex}`,
            ifRefused: 'Somebody else has written this key meanwhile, so it was not deleted.',
            isApplied: () => isGone(keyPath(entry.Key)),
          }}
          onDone={() => go({ page: 'keys', name: folderOf(entry.Key) })}
        >
          <p>Clients that read or watch the key will no longer find it.</p>
          {entry.Session !== undefined && (
            <p class="notice">
              The key is locked. Another client can take a deleted lock while its holder still works.
            </p>
          )}
        </DeleteButton>
      )}
    </>
  );
  return (
    <article class="card item" aria-label="Value">
      {entry.Session !== undefined && !isDeleted && <Lock key={entry.Session} session={entry.Session} />}
      {value.kind === 'text' || props.draft !== undefined ? (
        <Loaded of={editor}>
          {(loaded) => (
            <ValueForm
              {...props}
              editor={loaded}
              text={
                value.kind === 'text' ? value.text : `Binary value, ${value.length} bytes: ${value.start}`
              }
            >
              {buttons}
            </ValueForm>
          )}
        </Loaded>
      ) : (
        <>
          <p>Binary value, {value.length.toLocaleString('en')} bytes</p>
          <pre>{value.start}</pre>
          <div class="row">{buttons}</div>
        </>
      )}
      <p class="hint">
        Flags {entry.Flags}, version {entry.ModifyIndex}
      </p>
    </article>
  );
}

function Lock({ session }: { readonly session: string }) {
  const [isEnding, setEnding] = useState(false);
  const [holder] =
    useAnswer<readonly Pick<HeldSession, 'Name' | 'Node'>[] | null>(
      `/v1/session/info/${encodeURIComponent(session)}`,
    ).value ?? [];
  const mayEnd = useMayWrite('session', holder?.Node);
  return (
    <div class="notice row lock">
      <span>
        Locked by the session <code>{session}</code>
        {holder !== undefined && (
          <>
            {holder.Name !== '' && ` (${visible(holder.Name)})`} on{' '}
            <Link to={{ page: 'nodes', name: holder.Node }}>{visible(holder.Node)}</Link>
          </>
        )}
        : see <Link to={{ page: 'locks', name: '' }}>locks</Link>.
      </span>
      {holder !== undefined && mayEnd && (
        <button type="button" class="danger small quiet" onClick={() => setEnding(true)}>
          End session
        </button>
      )}
      {isEnding && <EndSession id={session} onClose={() => setEnding(false)} />}
    </div>
  );
}

/** Who owns the key, and who wrote it last. Not shown to those who may not see the fleet. */
function Origin({ name, version }: { readonly name: string; readonly version: number | undefined }) {
  const { value: why } = useAnswer<Why>(`/v1/grapevine/why/kv/${escapedPath(name)}`, {
    version: String(version),
  });
  if (why === undefined) return null;
  const { Zone: zone, Writer: writer, Version: written, Phase: phase, DecidedBySource: isConsuls } = why;
  const owner = zone && `${zone.Owner}${zone.Region === '' ? '' : ` in ${zone.Region}`}`;
  const unreachable = zone?.Reachable === false ? ', which cannot be reached: writes are refused' : '';
  // What Consul wrote has no time, and its writer is only the gateway that copied it.
  const lastWrite =
    written?.Written && writer?.Node ? `${writer.Node}, ${new Date(written.Written).toLocaleString()}` : '';
  const facts = {
    'Owned by': isConsuls ? 'Consul' : owner && `${owner}${unreachable}`,
    'Migration phase': phase,
    'Owner after the cutover': isConsuls && owner,
    'Last written at': !isConsuls && lastWrite,
  };
  return (
    <div class="card">
      <MetaList
        of={Object.fromEntries(Object.entries(facts).flatMap(([fact, text]) => (text ? [[fact, text]] : [])))}
      />
    </div>
  );
}
