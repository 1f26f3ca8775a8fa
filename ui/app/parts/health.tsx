import type { Check, ServiceSummary } from '../consul.ts';
import { useParameter } from '../place.ts';
import { Chip, type Tone } from './chip.tsx';
import { visible, visibleLines } from './text.ts';
import { type CheckHistory, deservesALook, historyOf } from './check-history.tsx';
import { Since, Time } from './time.tsx';
import type { ShownCheck } from '../../../compat/incident/bodies.ts';

export interface StatusCounts {
  readonly passing: number;
  readonly warning: number;
  readonly critical: number;
}

const statuses = ['critical', 'warning', 'passing'] as const;
export type Status = (typeof statuses)[number];

/** The status of an instance or node: that of its worst check. */
export function statusOf(checks: readonly Check[] | null): Status {
  return statuses.find((status) => checks?.some((check) => check.Status === status)) ?? 'passing';
}

export function countsOf(all: readonly string[]): StatusCounts {
  const count = (status: Status): number => all.filter((each) => each === status).length;
  return { passing: count('passing'), warning: count('warning'), critical: count('critical') };
}

/** Critical ones come first, then those with warnings. The order stays otherwise. */
export function failingFirst<T>(
  all: readonly T[],
  checksOf: (each: T) => readonly Check[] | null,
): readonly T[] {
  return statuses.flatMap((status) => all.filter((each) => statusOf(checksOf(each)) === status));
}

export function worstOf({ ChecksCritical, ChecksWarning }: ServiceSummary): Status {
  return ChecksCritical > 0 ? 'critical' : ChecksWarning > 0 ? 'warning' : 'passing';
}

/** Services with critical checks come first, then those with warnings. */
export function worstFirst(a: ServiceSummary, b: ServiceSummary): number {
  const grade = (service: ServiceSummary): number =>
    ['critical', 'warning', 'passing'].indexOf(worstOf(service));
  return grade(a) - grade(b) || (a.Name < b.Name ? -1 : 1);
}

const toneOf = (status: string): Tone =>
  status === 'passing' ? 'good' : status === 'critical' ? 'bad' : 'unknown';

export function StatusChip({ status }: { readonly status: string }) {
  return <Chip tone={toneOf(status)}>{visible(status)}</Chip>;
}

/** How many instances or checks have which status. What is wrong comes first. */
export function Health({ counts }: { readonly counts: StatusCounts }) {
  const shown = statuses.filter((status) => counts[status] > 0);
  if (shown.length === 0) return <span class="hint">none</span>;
  return (
    <span class="chips">
      {shown.map((status) => (
        <Chip key={status} tone={toneOf(status)}>
          {counts[status].toLocaleString('en')} {status}
        </Chip>
      ))}
    </span>
  );
}

/** The status that a list is narrowed to. The address keeps it. */
export function useHealthFilter(): readonly [Status | undefined, (status: Status | undefined) => void] {
  const [named, setNamed] = useParameter('status');
  return [statuses.find((status) => status === named), (status) => setNamed(status ?? '')];
}

/** Chooses the status that a list is narrowed to. */
export function HealthFilter(props: {
  readonly value: Status | undefined;
  readonly onChange: (status: Status | undefined) => void;
}) {
  return (
    <label class="search">
      Health
      <select
        value={props.value ?? ''}
        onChange={(event) => props.onChange(statuses.find((status) => status === event.currentTarget.value))}
      >
        <option value="">all</option>
        {statuses.map((status) => (
          <option key={status}>{status}</option>
        ))}
      </select>
    </label>
  );
}

function subjectOf({ ServiceID, ServiceName }: Check): string {
  if (ServiceID === '') return 'of the node';
  return visible(`of the service ${ServiceName}${ServiceID === ServiceName ? '' : ` (${ServiceID})`}`);
}

/** Checks with what they said last, and their last changes. Those that pass steadily are folded. */
export function CheckList({
  checks,
  history,
}: {
  readonly checks: readonly Check[];
  readonly history: CheckHistory;
}) {
  if (checks.length === 0) return <p class="hint">No checks</p>;
  return (
    <ul class="checks">
      {failingFirst(checks, (check) => [check]).map((check) => (
        <li key={check.CheckID}>
          <details open={deservesALook(history, check)}>
            <summary>
              <StatusChip status={check.Status} /> {visible(check.Name || check.CheckID)}{' '}
              <span class="hint">{subjectOf(check)}</span>
            </summary>
            {check.Notes !== '' && <p class="hint">{visible(check.Notes)}</p>}
            <pre>{check.Output === '' ? 'no output' : visibleLines(check.Output)}</pre>
            <StatusChanges of={historyOf(history, check)} />
          </details>
        </li>
      ))}
    </ul>
  );
}

function StatusChanges({ of }: { readonly of: ShownCheck | undefined }) {
  if (of === undefined) return null;
  return (
    <>
      <p class="hint">
        It has been {visible(of.Status)} <Since of={of.Since} />.
      </p>
      {of.Changes.length > 0 && (
        <ul class="actions" aria-label="Last changes">
          {of.Changes.map((change, at) => (
            <li key={at}>
              <Time of={change.Time} /> <strong>{visible(change.Status ?? 'deregistered')}</strong>{' '}
              {visible(change.Output.replaceAll(/\s+/g, ' '))}
            </li>
          ))}
        </ul>
      )}
    </>
  );
}
