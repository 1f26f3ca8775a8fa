import { Link } from '../parts/link.tsx';
import { phasesText } from './headline.tsx';
import { noticesOf } from './notices.tsx';
import { readStatus } from './status.ts';

/** The migration in one line, for the overview. */
export function MigrationSummary({ status }: { readonly status: unknown }) {
  const view = readStatus(status);
  const rules = view.rules.filter(({ ofRehearsal }) => !ofRehearsal);
  const hasNotices = noticesOf(view, new Map()).length > 0;
  return (
    <p class="card migrating">
      <Link to={{ page: 'migration', name: '' }}>Migration from Consul</Link>:{' '}
      {view.isFinished ? 'finished' : rules.length === 0 ? 'not begun' : phasesText(rules)}.
      {hasNotices && ' Its page has notices.'}
    </p>
  );
}
