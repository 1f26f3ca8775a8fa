import type { ServiceSummary } from '../consul.ts';
import { type Live, useLive } from '../live.ts';
import { useCheckHistory } from './check-history.tsx';
import { StatusChip, worstFirst, worstOf } from './health.tsx';
import { Link } from './link.tsx';
import { visible } from './text.ts';
import { Since } from './time.tsx';
import { plural } from '../../../compat/text/format.ts';

const shownMax = 10;
/** The start page stays open for hours, and each answer is made of the whole catalog. */
const pauseMs = 3000;

/** The services with a check that does not pass, the critical ones first. */
export function useFailingServices(): Live<readonly ServiceSummary[]> {
  const { value, problem } = useLive<readonly ServiceSummary[] | null>(
    '/v1/internal/ui/services?stale',
    pauseMs,
  );
  const all = value === null ? [] : value;
  return { problem, value: all?.filter((service) => worstOf(service) !== 'passing').toSorted(worstFirst) };
}

/** Items for the list of what needs attention. */
export function FailingServices({ of }: { readonly of: readonly ServiceSummary[] }) {
  return (
    <>
      {of.slice(0, shownMax).map((service) => (
        <li key={service.Name}>
          <StatusChip status={worstOf(service)} /> The service{' '}
          <Link to={{ page: 'services', name: service.Name }}>{visible(service.Name)}</Link> has{' '}
          {plural(service.ChecksCritical + service.ChecksWarning, 'failing check')}{' '}
          <FailingSince name={service.Name} />
        </li>
      ))}
      {of.length > shownMax && (
        <li>
          <Link to={{ page: 'services', name: '' }}>
            {plural(of.length - shownMax, 'more service')} with failing checks
          </Link>
        </li>
      )}
    </>
  );
}

function FailingSince({ name }: { readonly name: string }) {
  const since = useCheckHistory('service', name, 3 * pauseMs).value?.FailingSince;
  return since ? <Since of={since} /> : null;
}
