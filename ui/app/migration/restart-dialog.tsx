import { useState } from 'preact/hooks';
import { Confirm, Field, type DialogProps } from './confirm.tsx';
import { ruleName } from './format.ts';
import { fields, texts } from './json-fields.ts';
import type { Rule } from './status.ts';

/** As `migrate report -restart`. Without a rule it restarts the windows of all rules. */
export function RestartDialog({ rule, ...props }: DialogProps & { readonly rule?: Rule }) {
  const [reason, setReason] = useState('');
  return (
    <Confirm
      {...props}
      title={`Restart the window of ${rule === undefined ? 'all rules' : ruleName(rule)}`}
      label="Restart"
      isDanger
      what="report/restart"
      body={{ prefix: rule?.prefix, kind: rule?.kind, reason }}
      isReady={reason.trim() !== ''}
      result={(body) => ({ said: ['A new window has begun.', ...texts(fields(body)['problems'])].join(' ') })}
    >
      <p>
        The gates then judge only the evidence from now on. Later reports name the restart and its reason.
      </p>
      <Field label="What was fixed" value={reason} onChange={setReason} />
    </Confirm>
  );
}
