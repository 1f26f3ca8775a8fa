import type { Check } from '../consul.ts';
import { useParameter } from '../place.ts';
import { Chip, type Tone } from './chip.tsx';
import { visible } from './text.ts';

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

/** Checks with what they said last. Those that pass are folded. */
export function CheckList({ checks }: { readonly checks: readonly Check[] }) {
  if (checks.length === 0) return <p class="hint">No checks</p>;
  return (
    <ul class="checks">
      {failingFirst(checks, (check) => [check]).map((check) => (
        <li key={check.CheckID}>
          <details open={check.Status !== 'passing'}>
            <summary>
              <StatusChip status={check.Status} /> {visible(check.Name || check.CheckID)}{' '}
              <span class="hint">{subjectOf(check)}</span>
            </summary>
            {check.Notes !== '' && <p class="hint">{visible(check.Notes)}</p>}
            <pre>{check.Output === '' ? 'no output' : check.Output.split('\n').map(visible).join('\n')}</pre>
          </details>
        </li>
      ))}
    </ul>
  );
}
