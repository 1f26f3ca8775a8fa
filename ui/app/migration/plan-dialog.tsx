import type { ComponentChildren } from 'preact';
import { Dialog } from '../parts/dialog.tsx';
import { Trouble } from '../parts/loaded.tsx';
import { Prose } from '../parts/prose.tsx';
import { visible } from '../parts/text.ts';
import { bytes, count, duration } from './format.ts';
import { fields, list, number, text, texts, type Fields } from './json-fields.ts';
import { useMigrationAnswer } from './commands.ts';
import { plural } from '../../../compat/text/format.ts';

/** What there is to be moved, and what stands in the way. */
export function PlanDialog({ onClose }: { readonly onClose: () => void }) {
  const { value, problem } = useMigrationAnswer('plan');
  const busy = value === undefined && problem === undefined;
  return (
    <Dialog title="What there is to migrate" onClose={onClose} closeLabel="Close" busy={busy}>
      {busy && <p class="hint">Reading the names of all keys at Consul…</p>}
      {problem !== undefined && <Trouble problem={problem} />}
      {value !== undefined && <Plan plan={fields(value)} />}
    </Dialog>
  );
}

function Plan({ plan }: { readonly plan: Fields }) {
  const source = fields(plan['source']);
  const keys = number(plan['keys']);
  const remarks = list(plan['remarks']).map(fields);
  const refused = Object.entries(fields(plan['refusedEndpoints']));
  const callers = fields(plan['refusedEndpointHosts']);
  const blind = texts(plan['blind']);
  const datacenters = texts(plan['datacenters']);
  const prefixes = list(plan['prefixes'])
    .map(fields)
    .map((each) => ({ prefix: text(each['prefix']) ?? '', keys: number(each['keys']) ?? 0 }));
  return (
    <>
      <p class="hint">
        {visible(text(source['address']) ?? '')}, datacenter {visible(text(source['datacenter']) ?? '?')},
        Consul {visible(text(source['version']) ?? '?')}
      </p>
      {blind.length > 0 && (
        <Section title="Hidden from this token">
          {blind.map((each) => (
            <li key={each}>
              <Prose text={each} />
            </li>
          ))}
        </Section>
      )}
      {datacenters.length > 0 && (
        <Section title="Other datacenters">
          {datacenters.map((each) => (
            <li key={each}>
              <Prose text={each} />
            </li>
          ))}
        </Section>
      )}
      {remarks.length > 0 && (
        <Section title="Needs attention">
          {remarks.map((remark) => (
            <li key={String(remark['what'])}>
              <strong>{visible(text(remark['what']) ?? '')}</strong>: {count(number(remark['count']))}{' '}
              {texts(remark['some']).map((key) => (
                <code key={key}>{visible(key)} </code>
              ))}
            </li>
          ))}
        </Section>
      )}
      {refused.length > 0 && (
        <Section title="Endpoints that clients use and the gateways refuse">
          {refused.map(([path, many]) => (
            <li key={path}>
              <code>{visible(path)}</code>: {count(number(many))}
              {texts(callers[path]).length > 0 && `, from ${visible(texts(callers[path]).join(', '))}`}
            </li>
          ))}
        </Section>
      )}
      <dl class="figures">
        <Fact name="Keys" value={count(keys)} more={`about ${bytes(number(plan['bytesEstimated']) ?? 0)}`} />
        <Fact
          name="Services"
          value={count(number(plan['services']))}
          more={`on ${plural(number(plan['nodes']) ?? 0, 'node')}`}
        />
        <Fact name="Sessions" value={count(number(plan['sessions']))} />
        <Fact name="First copy" value={`about ${duration(number(plan['backfillMsEstimated']))}`} />
      </dl>
      {prefixes.length > 0 && <h3>Biggest prefixes</h3>}
      <ul class="bars">
        {prefixes.map((each) => (
          <li key={each.prefix}>
            <code>{each.prefix === '' ? 'keys without “/”' : visible(each.prefix)}</code>
            <meter min={0} max={Math.max(1, keys ?? 1)} value={each.keys} aria-label={visible(each.prefix)} />
            <span>{count(each.keys)}</span>
          </li>
        ))}
      </ul>
    </>
  );
}

function Section({ title, children }: { readonly title: string; readonly children: ComponentChildren }) {
  return (
    <>
      <h3>{title}</h3>
      <ul class="lines">{children}</ul>
    </>
  );
}

/** A figure with its name above it. */
export function Fact(props: {
  readonly name: string;
  readonly value: ComponentChildren;
  readonly more?: ComponentChildren;
}) {
  const { name, value, more } = props;
  return (
    <div>
      <dt>{name}</dt>
      <dd>{value}</dd>
      {more !== undefined && more !== null && <dd class="hint">{more}</dd>}
    </div>
  );
}
