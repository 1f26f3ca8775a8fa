import { useState } from 'preact/hooks';
import { Chip } from '../parts/chip.tsx';
import { visible } from '../parts/text.ts';
import { Confirm, Field, type DialogProps } from './confirm.tsx';
import { ruleName } from './format.ts';
import { fields, list, number, text, texts } from './json-fields.ts';
import type { Rule } from './status.ts';
import { plural } from '../../../compat/text/format.ts';

export function PauseDialog(props: DialogProps) {
  const [reason, setReason] = useState('');
  return (
    <Confirm
      {...props}
      title="Pause replication"
      label="Pause"
      what="pause"
      body={{ reason }}
      isReady={reason.trim() !== ''}
      result={() => ({ said: 'Replication is paused.' })}
    >
      <p>Clients are served as before. Gates of further steps are red until replication is resumed.</p>
      <Field id="pause-reason" label="Reason, shown in the status" value={reason} onChange={setReason} />
    </Confirm>
  );
}

export function PanicDialog(props: DialogProps) {
  const [prefix, setPrefix] = useState('');
  const [reason, setReason] = useState('');
  const [word, setWord] = useState('');
  return (
    <Confirm
      {...props}
      title="Panic: everything to Consul"
      label="Everything to Consul"
      isDanger
      what="panic"
      body={{ prefix, reason: reason.trim() || 'panic' }}
      isReady={word.trim() === 'panic'}
      result={panicResult}
    >
      <p>
        Every rule that Consul owns goes to passthrough: first at this gateway, then at all others. Rules in
        cutover or final are not changed.
      </p>
      <Field label="Only below this prefix (empty: everything)" value={prefix} onChange={setPrefix} />
      <Field id="panic-reason" label="Reason" value={reason} onChange={setReason} />
      <Field id="panic-word" label="Type “panic” to confirm" value={word} onChange={setWord} />
    </Confirm>
  );
}

function panicResult(body: unknown) {
  const { passthrough, problems, stillHere, message } = fields(body);
  return {
    said: `${plural(list(passthrough).length, 'rule is', 'rules are')} passthrough now. ${text(message) ?? ''}`,
    more: (
      <ul class="lines">
        {texts(problems).map((problem) => (
          <li key={problem}>
            <Chip tone="bad">trouble</Chip> {visible(problem)}
          </li>
        ))}
        {list(stillHere)
          .map(fields)
          .map((rule) => (
            <li key={String(rule['prefix'])}>
              <Chip tone="unknown">unchanged</Chip> {visible(text(rule['prefix']) ?? '')} is in phase{' '}
              {text(rule['phase']) ?? '?'}
            </li>
          ))}
      </ul>
    ),
  };
}

export function RehearseDialog(props: DialogProps) {
  return (
    <Confirm
      {...props}
      title="Rehearse a rollback"
      label="Rehearse"
      what="rehearse"
      body={{}}
      result={(body) => {
        const { ok, text: said, steps } = fields(body);
        return {
          said: `${ok === true ? 'Went well' : 'Failed'}. ${text(said) ?? ''}`,
          more: (
            <ol class="actions">
              {list(steps)
                .map(fields)
                .map((step, i) => (
                  <li key={i}>
                    {visible(text(step['what']) ?? '')}: {number(step['tookMs']) ?? '?'} ms
                  </li>
                ))}
            </ol>
          ),
        };
      }}
    >
      <p>
        Takes the prefix _gw/rehearsal/ to cutover and back, with the same code, and compares both sides each
        time. That takes some seconds.
      </p>
    </Confirm>
  );
}

/** Asks before deletes that were held back are applied. */
export function AllowDeletesDialog({ rule, ...props }: DialogProps & { readonly rule: Rule }) {
  return (
    <Confirm
      {...props}
      title={`Delete them at the gateways: ${ruleName(rule)}`}
      label="Delete them"
      isDanger
      what="breaker"
      body={{ prefix: rule.prefix, allow: true }}
      result={() => ({ said: 'They are removed.' })}
    >
      <p class="said">{visible(rule.tail?.breaker ?? '')}</p>
      <p>
        They are gone at Consul. Check that Consul has not lost data: the gateways may have the last copy.
      </p>
    </Confirm>
  );
}
