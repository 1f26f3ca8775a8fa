import { visible } from '../parts/text.ts';
import { Confirm, type DialogProps } from './confirm.tsx';
import { count, duration, ruleName } from './format.ts';
import { fields, number, text, texts } from './json-fields.ts';
import { Fact } from './plan-dialog.tsx';
import type { Rule } from './status.ts';
import { plural } from '../../../compat/text/format.ts';

const keysMax = 20;

/** Compares all entries of a rule, and shows which differ. */
export function VerifyDialog({ rule, ...props }: DialogProps & { readonly rule: Rule }) {
  const isCatalog = rule.kind === 'catalog';
  return (
    <Confirm
      {...props}
      title={`Verify ${ruleName(rule)}`}
      label="Compare everything"
      onlyReads
      what="verify"
      body={{ prefix: rule.prefix, kind: rule.kind }}
      result={(body) => comparison(body, isCatalog)}
    >
      <p>
        {isCatalog
          ? 'Reads every node, service and check of both sides. '
          : 'Reads every key of both sides below the prefix. '}
        What differs is checked again, for up to half a minute; nothing is changed. The report counts it as a
        sweep.
      </p>
    </Confirm>
  );
}

function comparison(body: unknown, isCatalog: boolean) {
  const all = fields(body);
  const result = isCatalog ? fields(all['catalog']) : all;
  const failure = text(result['failure']);
  const compared = number(result['compared']) ?? 0;
  const different = compared - (number(result['equal']) ?? 0);
  const names = texts(result[isCatalog ? 'entries' : 'keys']);
  const what = isCatalog ? plural(compared, 'entry', 'entries') : plural(compared, 'key');
  const took = `(${duration(number(result['tookMs']))})`;
  if (failure !== null) return { said: `Not known: ${failure} ${took}` };
  if (different === 0) return { said: `${what}, the same on both sides ${took}` };
  const more = different - Math.min(names.length, keysMax);
  return {
    said: `${count(different)} of ${what} differ ${took}`,
    more: (
      <>
        <dl class="figures">
          <Fact name="Missing at the gateways" value={count(number(result['missing']))} />
          <Fact name="Not at Consul" value={count(number(result['extra']))} />
          <Fact name="Different" value={count(number(result['different']))} />
        </dl>
        <ul class="lines" aria-label="What differs">
          {names.slice(0, keysMax).map((name) => (
            <li key={name}>
              <code>{visible(name)}</code>
            </li>
          ))}
          {more > 0 && <li class="hint">and {count(more)} more</li>}
        </ul>
        {!isCatalog && (
          <p class="hint">
            “grapevine migrate verify -json” writes a file of them, and “grapevine migrate repair” reads each
            once more at Consul.
          </p>
        )}
      </>
    ),
  };
}
