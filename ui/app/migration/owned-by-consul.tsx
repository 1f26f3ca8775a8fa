import { useLive } from '../live.ts';
import { useRights } from '../rights.ts';
import { ruleName } from './format.ts';
import { phases, readStatus } from './status.ts';

/** Stands above the zones, whose owners take writes only from the cutover on. */
export function OwnedByConsul() {
  const { migrates } = useRights();
  const { value } = useLive<unknown>(migrates ? '/v1/grapevine/migration/status' : undefined);
  const rules = value === undefined ? [] : readStatus(value).rules.filter(({ ofRehearsal }) => !ofRehearsal);
  const consuls = rules.filter(({ phase }) => phase < phases.indexOf('cutover'));
  if (consuls.length === 0) return null;
  const hasOthers = rules.some(({ kind, prefix }) => kind !== 'catalog' && prefix !== '');
  return (
    <p class="notice">
      Consul still owns {consuls.map((rule) => ruleName(rule, hasOthers)).join(', ')}. The owners below take
      over at the cutover.
    </p>
  );
}
