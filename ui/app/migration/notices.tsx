import type { ComponentChildren } from 'preact';
import { problemKinds } from '../../../migration/status-troubles.ts';
import { Prose } from '../parts/prose.tsx';
import { visible } from '../parts/text.ts';
import { ruleName } from './format.ts';
import type { RuleChecks } from './rule-checks.ts';
import type { Rule, View } from './status.ts';
import { plural } from '../../../compat/text/format.ts';

/** Something that is wrong, or that somebody has to decide. It is shown once, and as long as its cause lasts. */
export interface Notice {
  readonly key: string;
  readonly title: string;
  readonly text: string;
  /** The rule whose held-back deletes are to be decided. */
  readonly asks?: Rule;
}

/** The gates that are red when clients would notice something. */
const reportTitles = new Map([
  ['report-persistent', 'Lasting differences'],
  ['report-access', 'Permissions differ'],
  ['report-sessions', 'Clients read older values'],
]);

export function noticesOf(
  { rules, problems }: View,
  checks: ReadonlyMap<string, RuleChecks>,
): readonly Notice[] {
  const notices: Notice[] = [];
  const add = (title: string, text: string, more: Partial<Notice> = {}): void => {
    // Several gateways or rules may say the same.
    if (
      !notices.some((notice) => notice.title === title && notice.text === text && notice.asks === more.asks)
    )
      notices.push({ key: `${title} ${text} ${notices.length}`, title, text, ...more });
  };
  for (const { kind, text, rule } of problems) {
    const asks = rules.find(
      (each) => kind === 'deletes' && each.kind === rule?.kind && each.prefix === rule.prefix,
    );
    add(problemKinds[kind][0], text, asks && { asks });
  }
  // In passthrough nothing is compared, and what was found before no longer concerns any client.
  for (const rule of rules.filter(({ phase }) => phase > 0)) {
    const ofRule = checks.get(`${rule.kind} ${rule.prefix}`);
    const found = ofRule?.ways.flatMap(({ gates }) => gates) ?? [];
    // The gate has more to say, but only some steps have it.
    if (
      ofRule !== undefined &&
      !found.some(({ name, state }) => name === 'report-persistent' && state === 'red')
    )
      addDifferences(rule, ofRule, add);
    for (const { name, state, detail } of found) {
      const title = reportTitles.get(name);
      if (state === 'red' && title !== undefined) add(`${title} in ${ruleName(rule)}`, detail);
    }
  }
  return notices;
}

function addDifferences(
  rule: Rule,
  { reads, sweep }: RuleChecks,
  add: (title: string, text: string) => void,
): void {
  const [ofReads, ofEntries] = [reads?.persistent ?? 0, sweep?.persistent ?? 0];
  const title = `Lasting differences in ${ruleName(rule)}`;
  if (ofReads > 0)
    add(
      title,
      `${plural(ofReads, 'read')} got another result at Consul than at the gateways. The report has samples.`,
    );
  if (ofEntries > 0)
    add(
      title,
      `${plural(ofEntries, 'entry', 'entries')} differed in the last full comparison. Verify lists them.`,
    );
}

export function NoticeList(props: {
  readonly notices: readonly Notice[];
  readonly mayCommand: boolean;
  readonly onAllow: (rule: Rule) => void;
  readonly onKeep: (rule: Rule) => void;
}) {
  const { notices, mayCommand, onAllow, onKeep } = props;
  return (
    <>
      {notices.map(({ key, title, text, asks }) => (
        <Shown key={key} isQuestion={asks !== undefined}>
          <strong>{visible(title)}:</strong> <Prose text={text} />
          {asks !== undefined && (
            <div class="row">
              <button
                type="button"
                disabled={!mayCommand}
                aria-label={`Keep them: ${ruleName(asks)}`}
                onClick={() => onKeep(asks)}
              >
                Keep them
              </button>
              <button
                type="button"
                class="danger"
                disabled={!mayCommand}
                aria-label={`Delete them at the gateways: ${ruleName(asks)}`}
                onClick={() => onAllow(asks)}
              >
                Delete them at the gateways…
              </button>
            </div>
          )}
        </Shown>
      ))}
    </>
  );
}

function Shown({
  isQuestion,
  children,
}: {
  readonly isQuestion: boolean;
  readonly children: ComponentChildren;
}) {
  return (
    <div class={`notice ${isQuestion ? 'ask' : 'bad'}`} role="alert">
      {children}
    </div>
  );
}
