import type { CheckHistoryBody, ShownCheck } from '../../../compat/incident/bodies.ts';
import type { Check } from '../consul.ts';
import { type Live, useLive } from '../live.ts';
import { shownDatacenter } from '../place.ts';
import { Notes } from './prose.tsx';
import { visible } from './text.ts';
import { Time } from './time.tsx';

export type CheckHistory = Live<CheckHistoryBody>;

/** A gateway knows the history only of its own datacenter. */
export function useCheckHistory(of: 'service' | 'node', name: string, pauseMs = 2000): CheckHistory {
  return useLive(
    shownDatacenter() === '' ? `/v1/grapevine/why/${of}/${encodeURIComponent(name)}` : undefined,
    pauseMs,
  );
}

export function historyOf({ value }: CheckHistory, { Node, CheckID }: Check): ShownCheck | undefined {
  return value?.Checks.find((each) => each.Node === Node && each.CheckID === CheckID);
}

/** A new check begins as critical and then passes, so two changes are ordinary. */
export function deservesALook(history: CheckHistory, check: Check): boolean {
  return check.Status !== 'passing' || (historyOf(history, check)?.Changes.length ?? 0) > 2;
}

/** Says which server has looked, and since when. */
export function CheckHistoryNote({ of: { value, problem } }: { readonly of: CheckHistory }) {
  if (problem !== undefined)
    return problem.status === 403 ? null : (
      <Notes of={[`The changes of checks cannot be read: ${problem.text}`]} />
    );
  return (
    value && (
      <>
        <p class="hint">
          {visible(value.Server)} has watched the checks since <Time of={value.LookingSince} />.
        </p>
        <Notes of={value.Notes} />
      </>
    )
  );
}
