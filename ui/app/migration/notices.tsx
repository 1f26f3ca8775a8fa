import type { ComponentChildren } from 'preact';
import { Prose } from '../parts/prose.tsx';
import { visible } from '../parts/text.ts';
import { counted, ruleName } from './format.ts';
import type { RuleChecks } from './rule-checks.ts';
import type { Rule, View } from './status.ts';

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
  { rules, gateways, copying, copier, openGateways }: View,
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
  if (openGateways.length > 0) {
    add(
      `Open to everybody at ${openGateways.join(', ')}`,
      'An earlier release checks no permissions, although Consul has ACLs. Reverse replication waits until it is upgraded.',
    );
  }
  const gone = gateways.filter(({ alive }) => !alive).map(({ name }) => name);
  if (gone.length > 0)
    add(`${gone.join(', ')} cannot be reached`, 'No step is made until it is back, or left out.');
  for (const { name, problem } of gateways.filter(({ alive, answers }) => alive && !answers)) {
    add(`${name} does not respond`, problem ?? '');
  }
  if (copying.otherCluster !== null) {
    add(
      'Another cluster responds at the address of Consul',
      `${copying.otherCluster}. Nothing is replicated until that is settled.`,
    );
  }
  const trouble = copying.problem ?? gateways.find((gateway) => gateway.trouble !== null)?.trouble ?? null;
  if (trouble !== null) add('Consul', trouble);
  if (copier === null && rules.length > 0)
    add('No gateway replicates from Consul', 'No live gateway has migration.source.');
  if (copying.paused !== null) add('Replication is paused', `“${copying.paused}”`);
  for (const rule of rules) {
    addOfRule(rule, trouble, add);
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
      `${counted(ofReads, 'read')} got another result at Consul than at the gateways. The report has samples.`,
    );
  if (ofEntries > 0)
    add(
      title,
      `${counted(ofEntries, 'entry', 'entries')} differed in the last full comparison. Verify lists them.`,
    );
}

function addOfRule(
  rule: Rule,
  trouble: string | null,
  add: (title: string, text: string, more?: Partial<Notice>) => void,
): void {
  const { tail, reverse } = rule;
  const name = ruleName(rule);
  if (tail?.breaker) add('Many deletes, held back', tail.breaker, { asks: rule });
  // A source that does not answer stops copying of every rule, which is said already.
  if (tail?.problem && trouble === null) add(`Replication of ${name}`, tail.problem);
  if (reverse?.problem && trouble === null) add(`Reverse replication of ${name}`, reverse.problem);
  if (reverse?.lost === true) {
    add(
      `No rollback for ${name}`,
      'Too many keys waited for reverse replication; a comparison must catch up first.',
    );
  }
  if ((reverse?.contested ?? 0) > 0) {
    add(
      `Changed at Consul after the cutover, below ${name}`,
      `${counted(reverse?.contested ?? 0, 'key is', 'keys are')} contested, and not replicated to Consul.`,
    );
  }
}

export function NoticeList(props: {
  readonly notices: readonly Notice[];
  readonly mayOrder: boolean;
  readonly onAllow: (rule: Rule) => void;
  readonly onKeep: (rule: Rule) => void;
}) {
  const { notices, mayOrder, onAllow, onKeep } = props;
  return (
    <>
      {notices.map(({ key, title, text, asks }) => (
        <Shown key={key} isQuestion={asks !== undefined}>
          <strong>{visible(title)}:</strong> <Prose text={text} />
          {asks !== undefined && (
            <div class="row">
              <button
                type="button"
                disabled={!mayOrder}
                aria-label={`Keep them: ${ruleName(asks)}`}
                onClick={() => onKeep(asks)}
              >
                Keep them
              </button>
              <button
                type="button"
                class="danger"
                disabled={!mayOrder}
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
