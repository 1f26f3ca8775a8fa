import { useLive } from '../live.ts';
import { Link } from '../parts/link.tsx';
import { phasesText } from './headline.tsx';
import { noticesOf } from './notices.tsx';
import { readStatus } from './status.ts';

/** The migration in one line, for the overview. */
export function MigrationSummary() {
  const { value } = useLive<unknown>('/v1/grapevine/migration/status');
  if (value === undefined) return null;
  const view = readStatus(value);
  const rules = view.rules.filter(({ ofRehearsal }) => !ofRehearsal);
  const isTroubled = noticesOf(view, new Map()).length > 0;
  return (
    <p class={isTroubled ? 'notice bad' : 'card migrating'}>
      <Link to={{ page: 'migration', name: '' }}>Migration from Consul</Link>:{' '}
      {view.isFinished ? 'finished' : rules.length === 0 ? 'not begun' : phasesText(rules)}.
      {isTroubled && ' It needs attention.'}
    </p>
  );
}
