import { useState } from 'preact/hooks';
import type { KeyEntry, Why } from '../consul.ts';
import { ask, useAnswer, useLive, type Problem } from '../live.ts';
import { DeleteButton } from '../parts/delete-button.tsx';
import { Link } from '../parts/link.tsx';
import { Loaded, Trouble } from '../parts/loaded.tsx';
import { MetaList } from '../parts/meta.tsx';
import { go, shownDatacenter } from '../place.ts';
import { useRights } from '../rights.ts';
import { token } from '../token.ts';
import { escapedPath, keyPath, readable, withLineEndingsOf } from '../value.ts';
import { KeyHeading } from './keys.tsx';

export function KeyPage({ name }: { readonly name: string }) {
  const entry = useLive<readonly [KeyEntry]>(keyPath(name));
  const isMissing = entry.problem?.status === 404;
  return (
    <>
      <KeyHeading name={name} />
      {isMissing ? (
        <p class="card">There is no such key.</p>
      ) : (
        <Loaded of={entry}>{([found]) => <KeyCard key={found.Key} entry={found} />}</Loaded>
      )}
      {shownDatacenter() === '' && <Origin name={name} version={entry.value?.[0].ModifyIndex} />}
    </>
  );
}

function KeyCard({ entry }: { readonly entry: KeyEntry }) {
  const value = readable(entry.Value);
  return (
    <article class="card item" aria-label="Value">
      {entry.Session !== undefined && (
        <p class="notice">
          Locked by the session <code>{entry.Session}</code>: see{' '}
          <Link to={{ page: 'locks', name: '' }}>locks</Link>.
        </p>
      )}
      {value.kind === 'text' ? (
        <Editor entry={entry} text={value.text} />
      ) : (
        <>
          <p>Binary value, {value.length.toLocaleString('en')} bytes</p>
          <pre>{value.start}</pre>
        </>
      )}
      <p class="hint">
        Flags {entry.Flags}, version {entry.ModifyIndex}
      </p>
    </article>
  );
}

/** Edits a value. A change is stored only where nobody else has written since the editing began. */
function Editor({ entry, text }: { readonly entry: KeyEntry; readonly text: string }) {
  const { write } = useRights();
  const [draft, setDraft] = useState<{ readonly text: string; readonly version: number }>();
  const [problem, setProblem] = useState<Problem>();
  const stored = draft === undefined ? text : withLineEndingsOf(text, draft.text);
  const isChanged = stored !== text;
  const isOvertaken = isChanged && draft?.version !== entry.ModifyIndex;

  const send = async (method: 'PUT' | 'DELETE', body?: string): Promise<void> => {
    const version = draft?.version ?? entry.ModifyIndex;
    const flags = method === 'PUT' ? `&flags=${entry.Flags}` : '';
    const answer = await ask(`${keyPath(entry.Key)}?cas=${version}${flags}`, {
      secret: token.get(),
      method,
      ...(body === undefined ? {} : { body }),
    });
    if (!answer.ok) return setProblem(answer.problem);
    if (answer.body !== true)
      return setProblem({
        status: 0,
        text: 'Somebody else has written this key meanwhile: nothing was changed',
      });
    setProblem(undefined);
    setDraft(undefined);
    if (method === 'DELETE') go({ page: 'keys', name: entry.Key.slice(0, entry.Key.lastIndexOf('/') + 1) });
    return undefined;
  };

  return (
    <form
      onSubmit={(event) => {
        event.preventDefault();
        void send('PUT', stored);
      }}
    >
      <label>
        Value
        <textarea
          rows={Math.min(24, Math.max(4, text.split('\n').length + 1))}
          value={draft?.text ?? text}
          readOnly={!write}
          spellcheck={false}
          onInput={(event) =>
            setDraft({ text: event.currentTarget.value, version: draft?.version ?? entry.ModifyIndex })
          }
        />
      </label>
      {isOvertaken && <p class="notice">Somebody else has written this key since you began.</p>}
      {problem !== undefined && <Trouble problem={problem} />}
      {write && (
        <p class="row">
          <button type="submit" class="main" disabled={!isChanged}>
            Save
          </button>
          <button type="button" disabled={draft === undefined} onClick={() => setDraft(undefined)}>
            Discard
          </button>
          <DeleteButton onConfirm={() => void send('DELETE')} />
        </p>
      )}
    </form>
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
