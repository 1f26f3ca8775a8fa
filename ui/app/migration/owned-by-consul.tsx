import { useLive } from '../live.ts';
import { useGatewayFacts } from '../permissions.ts';
import { ruleName } from './format.ts';
import { phases, readStatus } from './status.ts';

const list = new Intl.ListFormat('en');

const namesOf = (rules: readonly Parameters<typeof ruleName>[0][]): string =>
  list.format(rules.map((rule) => ruleName(rule)));

/** Stands above the zones, whose owners take writes only from the cutover on. */
export function OwnedByConsul() {
  const { migrates } = useGatewayFacts();
  const { value } = useLive<unknown>(migrates ? '/v1/grapevine/migration/status' : undefined);
  const rules = value === undefined ? [] : readStatus(value).rules.filter(({ ofRehearsal }) => !ofRehearsal);
  const consuls = rules.filter(({ phase }) => phase < phases.indexOf('cutover'));
  if (consuls.length === 0) return null;
  const cutOver = rules.filter((rule) => !consuls.includes(rule) && rule.prefix !== '');
  const ownsRoot = consuls.some(({ kind, prefix }) => kind !== 'catalog' && prefix === '');
  // The rule of all keys covers the prefixes, except one below a prefix that is cut over.
  const prefixes = consuls.filter(
    ({ prefix }) => prefix !== '' && (!ownsRoot || cutOver.some((rule) => prefix.startsWith(rule.prefix))),
  );
  const owned = [
    consuls.some(({ kind }) => kind === 'catalog') && 'the catalog',
    prefixes.length > 0 && `the keys below ${namesOf(prefixes)}`,
    ownsRoot && (cutOver.length === 0 ? 'all keys' : `all keys outside ${namesOf(cutOver)}`),
  ].filter((text) => text !== false);
  return (
    <p class="notice">Consul still owns {list.format(owned)}. The owners below take over at the cutover.</p>
  );
}
