import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { useGatewayFacts } from '../permissions.ts';
import { NothingVisible, useNeedsToken } from './token-prompt.tsx';
import { plural } from '../../../compat/text/format.ts';

/** A browser shows this many rows at once without a pause. */
const rowsMax = 200;

export interface Column<T> {
  readonly title: string;
  readonly cell: (row: T) => ComponentChildren;
}

/** A table of things that have a name. Of a long one the first rows are shown, until all are asked for. */
export function List<T>(props: {
  readonly label: string;
  readonly rows: readonly T[];
  readonly keyOf: (row: T) => string;
  readonly columns: readonly Column<T>[];
  readonly empty: string;
}) {
  const { label, rows, keyOf, columns, empty } = props;
  const [all, setAll] = useState(false);
  if (rows.length === 0) return <Empty text={empty} />;
  const shown = all ? rows : rows.slice(0, rowsMax);
  return (
    <div class="card list">
      <table aria-label={label}>
        <thead>
          <tr>
            {columns.map(({ title }) => (
              <th key={title} scope="col">
                {title}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {shown.map((row) => (
            <tr key={keyOf(row)}>
              {columns.map(({ title, cell }) => (
                <td key={title} data-title={title}>
                  {cell(row)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
      {shown.length < rows.length && (
        <p class="row">
          <button type="button" onClick={() => setAll(true)}>
            Show all {plural(rows.length, 'row')}
          </button>
        </p>
      )}
    </div>
  );
}

/** With ACLs an empty list may only mean that the token sees nothing. */
function Empty({ text }: { readonly text: string }) {
  const { deniesByDefault } = useGatewayFacts();
  if (useNeedsToken()) return <NothingVisible />;
  return (
    <p class="card">
      {text}
      {deniesByDefault && <span class="hint"> (only what this token may read is shown)</span>}
    </p>
  );
}

export function Search(props: {
  readonly label: string;
  readonly value: string;
  readonly onChange: (text: string) => void;
  readonly hint?: string;
}) {
  const { label, value, onChange, hint } = props;
  return (
    <label class="search">
      {label}
      <input
        type="search"
        value={value}
        autocomplete="off"
        spellcheck={false}
        // In a form, Enter would submit it.
        onKeyDown={(event) => event.key === 'Enter' && event.preventDefault()}
        onInput={(event) => onChange(event.currentTarget.value)}
      />
      {hint !== undefined && <span class="hint">{hint}</span>}
    </label>
  );
}
