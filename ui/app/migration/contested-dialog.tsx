import { useState } from 'preact/hooks';
import { Dialog } from '../parts/dialog.tsx';
import { Trouble } from '../parts/loaded.tsx';
import { visible } from '../parts/text.ts';
import { Confirm, type DialogProps } from './confirm.tsx';
import { moment, ruleName } from './format.ts';
import { fields, list, number, text } from './json-fields.ts';
import type { Rule } from './status.ts';
import { useMigrationAnswer } from './orders.ts';

const keysMax = 50;

/** Lists keys that were changed at the source after the cutover, and offers to write those of this fleet over them. */
export function ContestedDialog(props: DialogProps & { readonly rule: Rule; readonly mayOrder: boolean }) {
  const { rule, mayOrder, onClose } = props;
  const { value, problem } = useMigrationAnswer(`quarantine?prefix=${encodeURIComponent(rule.prefix)}`);
  const busy = value === undefined && problem === undefined;
  const [overwrite, setOverwrite] = useState(false);
  const rows = list(value).map(fields);
  const keys = rows.slice(0, keysMax).map((row) => text(row['key']) ?? '');
  if (overwrite) return <OverwriteDialog {...props} keys={keys} />;
  return (
    <Dialog
      title={`Contested keys below ${ruleName(rule)}`}
      onClose={onClose}
      closeLabel="Close"
      busy={busy}
      buttons={
        mayOrder &&
        keys.length > 0 && (
          <button type="button" class="danger" onClick={() => setOverwrite(true)}>
            Overwrite {keys.length === 1 ? 'it' : `these ${keys.length}`} at Consul…
          </button>
        )
      }
    >
      {busy && <p class="hint">Looking…</p>}
      {problem !== undefined && <Trouble problem={problem} />}
      <p>These keys were changed at Consul after the cutover. Reverse replication leaves them alone.</p>
      <ul class="lines">
        {rows.slice(0, keysMax).map((row) => {
          const atMs = number(row['atMs']);
          return (
            <li key={String(row['key'])}>
              <code>{visible(text(row['key']) ?? '')}</code> {visible(text(row['why']) ?? '')}
              {atMs !== null && `, ${moment(atMs)}`}
            </li>
          );
        })}
      </ul>
      {rows.length > keysMax && (
        <p class="hint">and {rows.length - keysMax} more: “grapevine migrate contested” lists them</p>
      )}
    </Dialog>
  );
}

function OverwriteDialog({ keys, ...props }: DialogProps & { readonly keys: readonly string[] }) {
  return (
    <Confirm
      {...props}
      title="Overwrite at Consul"
      label="Overwrite"
      isDanger
      what="quarantine/drop"
      body={{ keys }}
      result={() => ({ said: 'They are replicated to Consul again.' })}
    >
      <p>The changes at Consul are lost: the keys of this fleet are copied over them.</p>
      <ul class="lines">
        {keys.map((key) => (
          <li key={key}>
            <code>{visible(key)}</code>
          </li>
        ))}
      </ul>
    </Confirm>
  );
}
