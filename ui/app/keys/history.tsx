import type { ComponentChildren } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import type { KeyHistoryBody, KeyVersion, ShownChange } from '../../../compat/incident/bodies.ts';
import { authorText, gapTexts } from '../../../compat/incident/texts.ts';
import { isDenied, type Live, useAnswer, useLive } from '../live.ts';
import { Link } from '../parts/link.tsx';
import { List } from '../parts/list.tsx';
import { Loaded } from '../parts/loaded.tsx';
import { Notes } from '../parts/prose.tsx';
import { visible } from '../parts/text.ts';
import { Time } from '../parts/time.tsx';
import { escapedPath, readable } from '../value.ts';
import { Difference } from './difference.tsx';
import { useEditor } from './value-field.tsx';
import { plural } from '../../../compat/text/format.ts';

const historyPath = (name: string): string => `/v1/grapevine/history/kv/${escapedPath(name)}`;
const everyMs = 2000;
const limitMax = 1000;

/** The changes of a key. `actions` gives the buttons for an earlier value. */
export function KeyHistory(props: {
  readonly name: string;
  readonly actions: (earlier: Required<KeyVersion>) => ComponentChildren;
}) {
  const [limit, setLimit] = useState(10);
  return (
    <Recorded title="History" of={useLive(`${historyPath(props.name)}?limit=${limit}`, everyMs)}>
      {(changes) => (
        <>
          {changes.length === 0 && <p class="card">No change of this key is recorded.</p>}
          {changes.map((change, at) => (
            <Change
              key={`${change.Time} ${change.Before?.Version} ${change.After?.Version}`}
              {...props}
              change={change}
              isNewest={at === 0}
            />
          ))}
          {limit < limitMax && changes.some(({ Skipped }) => Skipped > 0) && (
            <p class="row">
              <button type="button" onClick={() => setLimit(10 * limit)}>
                List more changes
              </button>
            </p>
          )}
        </>
      )}
    </Recorded>
  );
}

/** The last change of each key below a prefix. It is the only way to a deleted key. */
export function RecentChanges({ prefix }: { readonly prefix: string }) {
  const [limit, setLimit] = useState(20);
  const { value, problem } = useAnswer<KeyHistoryBody>(`${historyPath(prefix)}?recurse&limit=${limit}`);
  // The gateway's advice is meant for the command line. Here a button raises the limit, as far as it goes.
  const notes = value?.Notes.map((note) => note.replace(', or raise the limit', '')) ?? [];
  return (
    <Recorded title="Recent changes" of={{ value: value && { ...value, Notes: notes }, problem }}>
      {(changes) => (
        <>
          <List
            label="Recent changes"
            rows={changes}
            keyOf={({ Key }) => Key}
            empty="No change is recorded here"
            columns={[
              { title: 'Time', cell: (change) => <Time of={change.Time} /> },
              {
                title: 'Key',
                cell: ({ Key }) => (
                  <Link to={{ page: 'keys', name: Key, isValue: true }}>{visible(Key)}</Link>
                ),
              },
              {
                title: 'Last change',
                cell: (change) =>
                  visible(
                    `${change.Action} ${authorText(change)}${change.GapAfter ? `. ${gapTexts.after}` : ''}`,
                  ),
              },
            ]}
          />
          {limit < limitMax && changes.length >= limit && (
            <p class="row">
              <button type="button" onClick={() => setLimit(limitMax)}>
                List more changes
              </button>
            </p>
          )}
        </>
      )}
    </Recorded>
  );
}

function Recorded(props: {
  readonly title: string;
  readonly of: Live<KeyHistoryBody>;
  readonly children: (changes: readonly ShownChange[]) => ComponentChildren;
}) {
  const { value, problem } = props.of;
  const excuse = isDenied(problem)
    ? 'Earlier values are shown to a token that may write the key.'
    : problem?.text;
  return (
    <section class="history" aria-label={props.title}>
      <h3>{props.title}</h3>
      {excuse !== undefined && <Notes of={[excuse]} />}
      {value !== undefined && problem?.status !== 403 && (
        <>
          {props.children(value.Changes)}
          <p class="hint">
            {visible(value.Server)} has the history since <Time of={value.Since} />.
          </p>
          <Notes of={value.Notes} />
        </>
      )}
    </section>
  );
}

type ChangeProps = Parameters<typeof KeyHistory>[0] & { readonly change: ShownChange };

/** Comparing large values takes time, so only an open change has its difference. */
function Change({ isNewest, ...props }: ChangeProps & { readonly isNewest: boolean }) {
  const { change } = props;
  const [isOpen, setOpen] = useState(isNewest);
  return (
    <>
      {change.GapAfter && <p class="notice">{gapTexts.after}</p>}
      <details class="card item" open={isOpen} onToggle={(event) => setOpen(event.currentTarget.open)}>
        <summary>
          <Time of={change.Time} /> <strong>{change.Action}</strong> {visible(authorText(change))}
        </summary>
        {isOpen && <Values {...props} />}
      </details>
      {change.GapWithin && <p class="hint item">{gapTexts.within}</p>}
      {change.Skipped > 0 && (
        <p class="hint item">{plural(change.Skipped, 'change is', 'changes are')} not listed here.</p>
      )}
    </>
  );
}

function Values({ name, change, actions }: ChangeProps) {
  const [before, after] = [useValue(name, change.Before), useValue(name, change.After)];
  const editor = useEditor();
  const [from, to] = useMemo(
    () => [readable(before.value ?? ''), readable(after.value ?? '')] as const,
    [before.value, after.value],
  );
  const { Before, After } = change;
  const isLoaded = before.value !== undefined && after.value !== undefined;
  return (
    <Loaded of={isLoaded ? editor : { problem: before.problem ?? after.problem }}>
      {(loaded) => (
        <>
          {Before && After && Before.Flags !== After.Flags && (
            <p>
              The flags changed from {Before.Flags} to {After.Flags}.
            </p>
          )}
          {before.value === after.value ? (
            <p class="hint">The value is {before.value === '' ? 'empty' : 'the same'}.</p>
          ) : from.kind === 'text' && to.kind === 'text' ? (
            <Difference editor={loaded} before={from.text} after={to.text} />
          ) : (
            <p>
              Binary: {plural(Before?.Bytes ?? 0, 'byte')} before, and {plural(After?.Bytes ?? 0, 'byte')}{' '}
              after.
            </p>
          )}
          {Before && (
            <div class="row lock">
              <span class="hint">The value before this change:</span>
              {actions({ ...Before, Value: before.value ?? '' })}
            </div>
          )}
        </>
      )}
    </Loaded>
  );
}

/** In base64. It is fetched if the list was too large to have it. */
function useValue(name: string, version: KeyVersion | null): Live<string> {
  const listed = version === null ? '' : version.Value;
  const { value, problem } = useAnswer<KeyHistoryBody>(
    listed === undefined ? `${historyPath(name)}?version=${version?.Version}` : undefined,
  );
  const found = value?.Changes.flatMap(({ Before, After }) => [Before, After]).find(
    (each) => each?.Version === version?.Version,
  );
  const isGone = value !== undefined && found === undefined;
  return {
    value: listed ?? found?.Value,
    problem: isGone ? { status: 404, text: 'This value is no longer kept.' } : problem,
  };
}
