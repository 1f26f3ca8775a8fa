import { useEffect, useState } from 'preact/hooks';
import { askText } from '../live.ts';
import { Link } from '../parts/link.tsx';
import { visible } from '../parts/text.ts';
import { ownDatacenter } from '../place.ts';
import { token } from '../token.ts';
import { keyPath } from '../value.ts';

/** Where a followed key is written. */
export interface Home {
  readonly datacenter: string;
  readonly ageMs: number;
}

const ageEveryMs = 5000;

/**
 * Null for a key or folder of the shown datacenter, and undefined until that is known. It comes from the headers of a read,
 * which need no `operator:read`.
 */
export function useHome(name: string): Home | null | undefined {
  const secret = token.use();
  const [home, setHome] = useState<Home | null>();
  const [round, setRound] = useState(0);
  useEffect(() => {
    const stop = new AbortController();
    let timer: number | undefined;
    // With `stale` nobody is asked, so the headers describe the copy.
    const path = `${keyPath(name)}?stale${name === '' || name.endsWith('/') ? '&keys&separator=/' : ''}`;
    void askText(path, { secret, signal: stop.signal }).then((answer) => {
      if (stop.signal.aborted) return;
      const datacenter = answer.headers?.get('X-Grapevine-Home');
      const isRead = answer.ok || answer.problem.status === 404;
      if (datacenter) setHome({ datacenter, ageMs: Number(answer.headers?.get('X-Consul-LastContact')) });
      else setHome((before) => (isRead ? null : (before ?? null)));
      if (datacenter || !isRead) timer = window.setTimeout(() => setRound(round + 1), ageEveryMs);
    });
    return () => {
      stop.abort();
      clearTimeout(timer);
    };
  }, [name, secret, round]);
  return home;
}

export function HomeNotice({
  name,
  home: { datacenter, ageMs },
}: {
  readonly name: string;
  readonly home: Home;
}) {
  return (
    <p class="notice">
      This is a read-only copy, {ageText(ageMs)} old. Its home is {visible(datacenter)}.{' '}
      <Link to={{ page: 'keys', name, datacenter: datacenter === ownDatacenter ? '' : datacenter }}>
        Open it in {visible(datacenter)}
      </Link>
    </p>
  );
}

function ageText(ms: number): string {
  if (ms < 120_000) return `${(ms / 1000).toFixed(1)} s`;
  return ms < 7_200_000 ? `${Math.round(ms / 60_000)} min` : `${Math.round(ms / 3_600_000)} h`;
}
