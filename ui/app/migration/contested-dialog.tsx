import { useEffect, useState } from 'preact/hooks';
import { plural } from '../../../compat/text/format.ts';
import type { KeyEntry } from '../consul.ts';
import { ask, type Problem } from '../live.ts';
import { Dialog } from '../parts/dialog.tsx';
import { Loaded } from '../parts/loaded.tsx';
import { Names } from '../parts/names.tsx';
import { visible, visibleLines } from '../parts/text.ts';
import { usePermissions } from '../permissions.ts';
import { token } from '../token.ts';
import { isRewritten, keyPath, readable } from '../value.ts';
import { conflict } from '../write.ts';
import { Confirm, type DialogProps } from './confirm.tsx';
import { moment, ruleName } from './format.ts';
import { fields, list, number, text } from './json-fields.ts';
import type { Rule } from './status.ts';
import { useMigrationAnswer } from './commands.ts';

const keysMax = 20;

/** Values are base64. Null: that side has no such key. Undefined: it could not be read. */
interface Sides {
  readonly key: string;
  readonly atGateways: string | null | undefined;
  readonly atConsul: string | null | undefined;
}

interface Choice {
  readonly chosen: readonly Sides[];
  readonly fromConsul: boolean;
}

async function sidesOf(key: string): Promise<Sides> {
  const question = { secret: token.get() };
  const [own, contested] = await Promise.all([
    isRewritten(key) ? undefined : ask(keyPath(key), question),
    ask(`/v1/grapevine/migration/quarantine?value&prefix=${encodeURIComponent(key)}`, question),
  ]);
  const row = list(contested.ok && contested.body)
    .map(fields)
    .find((each) => each['key'] === key);
  const missing = own?.ok === false && own.problem.status === 404 ? null : undefined;
  return {
    key,
    atGateways: own?.ok ? ((own.body as readonly [KeyEntry])[0].Value ?? '') : missing,
    atConsul: row?.['value'] as Sides['atConsul'],
  };
}

/** Shows both values of the keys that were changed at Consul after the cutover, and offers to keep either. */
export function ContestedDialog(props: DialogProps & { readonly rule: Rule; readonly mayCommand: boolean }) {
  const { rule, mayCommand, onClose } = props;
  const { value, problem } = useMigrationAnswer(`quarantine?prefix=${encodeURIComponent(rule.prefix)}`);
  const rows = list(value).map(fields);
  const keys = rows.slice(0, keysMax).map((row) => text(row['key']) ?? '');
  const mayWrite = usePermissions('key', 'write', keys);
  const [sides, setSides] = useState<readonly Sides[]>();
  const [choice, setChoice] = useState<Choice>();
  useEffect(() => {
    if (value !== undefined) void Promise.all(keys.map(sidesOf)).then(setSides);
  }, [value]);
  if (choice !== undefined) return <KeepDialog {...props} {...choice} />;
  const buttons = (chosen: readonly Sides[], of: string) =>
    mayCommand &&
    chosen.every(({ key }) => mayWrite.get(key) !== false) &&
    [false, true].map((fromConsul) => {
      const label = `Keep ${fromConsul ? 'Consul’s' : 'the gateways’'}`;
      return (
        <button
          key={label}
          type="button"
          aria-label={`${label}: ${of}`}
          onClick={() => setChoice({ chosen, fromConsul })}
        >
          {label}
          {chosen.length > 1 && ` for ${of}`}…
        </button>
      );
    });
  return (
    <Dialog
      title={`Contested keys below ${ruleName(rule)}`}
      onClose={onClose}
      closeLabel="Close"
      busy={sides === undefined && problem === undefined}
      buttons={sides !== undefined && sides.length > 1 && buttons(sides, `all ${sides.length}`)}
    >
      <p>These keys were changed at Consul after the cutover. Reverse replication leaves them alone.</p>
      <Loaded of={{ value: sides, problem }}>
        {(all) =>
          all.map((each, at) => (
            <section key={each.key} class="item" aria-label={visible(each.key)}>
              <h3>
                <code>{visible(each.key)}</code>
              </h3>
              <p class="hint">
                It was {visible(text(rows[at]?.['why']) ?? 'changed')} at Consul,{' '}
                {moment(number(rows[at]?.['atMs']) ?? 0)}.
              </p>
              <Value side="At the gateways" of={each.atGateways} />
              <Value side="At Consul" of={each.atConsul} />
              <div class="row">{buttons([each], visible(each.key))}</div>
            </section>
          ))
        }
      </Loaded>
      {rows.length > keysMax && (
        <p class="hint">{plural(rows.length - keysMax, 'more key')} will be shown when these are decided.</p>
      )}
    </Dialog>
  );
}

function Value({ side, of }: { readonly side: string; readonly of: string | null | undefined }) {
  if (typeof of !== 'string')
    return (
      <p>
        {side}: {of === null ? 'no such key' : 'the value could not be read'}
      </p>
    );
  const value = readable(of);
  return (
    <>
      <p>
        {side}:{of === '' && ' empty'}
      </p>
      <pre>
        {value.kind === 'text'
          ? visibleLines(value.text)
          : `Binary value, ${plural(value.length, 'byte')}: ${value.start}`}
      </pre>
    </>
  );
}

function KeepDialog({ chosen, fromConsul, ...props }: DialogProps & Choice) {
  const keys = chosen.map(({ key }) => key);
  const check = async (): Promise<Problem | undefined> =>
    JSON.stringify(await Promise.all(keys.map(sidesOf))) === JSON.stringify(chosen)
      ? undefined
      : conflict(
          'The values are no longer those that you saw, so nothing was sent. Open the contested keys again.',
        );
  const loser = fromConsul ? 'the gateways' : 'Consul';
  return (
    <Confirm
      {...props}
      title={`Overwrite at ${loser}`}
      label="Overwrite"
      isDanger
      what="quarantine/drop"
      body={{ keys, ...(fromConsul && { fromConsul }) }}
      check={check}
      result={() => ({ said: 'They are replicated to Consul again.' })}
    >
      <p>The values at {loser} are lost. A key that the other side lacks is deleted.</p>
      <Names of={keys} />
    </Confirm>
  );
}
