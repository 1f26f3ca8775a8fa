import { useEffect, useRef, useState } from 'preact/hooks';
import { ruleName } from './format.ts';
import { History } from './history.ts';
import { ruleKey } from './rule-card.tsx';
import { phases, type View } from './status.ts';

const entriesMax = 50;

export interface LogEntry {
  readonly id: number;
  readonly time: string;
  readonly text: string;
}

/** What changed since the page was opened, for those who looked away or use a screen reader; the newest first. */
export function usePageLog(view: View | undefined): {
  readonly entries: readonly LogEntry[];
  readonly log: (text: string) => void;
} {
  const [entries, setEntries] = useState<readonly LogEntry[]>([]);
  const before = useRef<View>(undefined);
  const log = (text: string): void =>
    setEntries((held) => [
      { id: (held[0]?.id ?? 0) + 1, time: new Date().toLocaleTimeString('en-GB'), text },
      ...held.slice(0, entriesMax - 1),
    ]);
  useEffect(() => {
    if (view !== undefined && before.current !== undefined) changes(before.current, view).forEach(log);
    before.current = view ?? before.current;
  }, [view]);
  return { entries, log };
}

function changes(before: View, now: View): readonly string[] {
  const said: string[] = [];
  const old = new Map(before.rules.map((rule) => [ruleKey(rule), rule]));
  for (const rule of now.rules) {
    const was = old.get(ruleKey(rule));
    const name = ruleName(rule);
    if (was?.phase !== rule.phase)
      said.push(`${name}: ${phases[rule.phase]}${rule.reason === null ? '' : ` (“${rule.reason}”)`}`);
    if (was?.tail?.backfilled !== true && rule.tail?.backfilled === true)
      said.push(`${name}: everything is copied`);
  }
  for (const { name, alive } of now.gateways) {
    const was = before.gateways.find((each) => each.name === name);
    if (was?.alive !== alive) said.push(`${name} is ${alive ? 'alive' : 'not reachable'}`);
  }
  return said;
}

/** Lag and rates of the last minutes. `pointMs`: the time between two views. */
export function useHistory(view: View | undefined, pointMs: number): History {
  const [history] = useState(() => new History(pointMs));
  const seen = useRef<View>(undefined);
  if (view !== undefined && view !== seen.current) {
    seen.current = view;
    const points = new Map<string, number | null>();
    for (const rule of view.rules) {
      const key = ruleKey(rule);
      if (rule.tail !== null)
        points.set(`lag ${key}`, rule.tail.lagMs).set(`rate ${key}`, rule.tail.perSecond);
      if (rule.reverse !== null) points.set(`back ${key}`, rule.reverse.pending);
    }
    history.add(points);
  }
  return history;
}
