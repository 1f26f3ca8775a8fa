import { useEffect } from 'preact/hooks';
import { useAnswer } from '../live.ts';
import { Link } from '../parts/link.tsx';
import { NothingVisible } from '../parts/token-prompt.tsx';
import { go } from '../place.ts';
import { token } from '../token.ts';

/**
 * Stands in place of the overview for those who may not see the fleet, and leads to what they may see. Without a token
 * the address stays, because an operator may be about to log in.
 */
export function StartPage() {
  const secret = token.use();
  const services = useAnswer<object>('/v1/catalog/services');
  const keys = useAnswer<readonly string[]>('/v1/kv/?keys&separator=/');
  const isKnown = [services, keys].every(({ value, problem }) => (value ?? problem) !== undefined);
  const seen = (['services', 'keys'] as const).filter(
    (page) => Object.keys({ services, keys }[page].value ?? {}).length > 0,
  );
  const first = seen[0] ?? 'services';
  useEffect(() => {
    if (isKnown && secret !== '') go({ page: first, name: '' }, { replace: true });
  }, [isKnown, secret, first]);
  if (!isKnown || secret !== '') return <p class="hint">Asking the gateway…</p>;
  if (seen.length === 0) return <NothingVisible />;
  return (
    <p class="card">
      Without a token you can see{' '}
      {seen.map((page, at) => (
        <span key={page}>
          {at > 0 && ' and '}
          <Link to={{ page, name: '' }}>some {page}</Link>
        </span>
      ))}
      .
    </p>
  );
}
