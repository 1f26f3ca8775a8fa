import { getAcl } from '../../src/state/acl/values.ts';
import { getNodeById, nodeValue } from '../../src/state/catalog/catalog.ts';
import { readGroups } from '../../src/state/groups.ts';
import { clientRules, type PhaseRule } from '../../src/state/migration/phases.ts';
import { migrationSource, phaseRules } from '../../src/state/migration/rules.ts';
import { partsLeft } from '../../src/state/restore/parts.ts';
import { feedText, readFollows, sharesOf } from '../../src/state/sharing/settings.ts';
import type { ReadView } from '../../src/state/store.ts';
import { externalNodes, readZones } from '../../src/state/zones/zones.ts';
import { Kind } from '../../src/state/kinds.ts';

// What a snapshot lacks, and what a restore leaves out, as sentences for the operator.

export function zoneText(prefix: string): string {
  if (prefix === externalNodes) return 'the zone of external nodes';
  return prefix === '' ? 'the root zone' : `the zone ${JSON.stringify(prefix)}`;
}

export function ruleName({ of, prefix }: { readonly of: string; readonly prefix: string }): string {
  return of === 'catalog' ? 'the catalog' : `the keys below ${JSON.stringify(prefix)}`;
}

/** Whether the gateways lack some of what Consul has under a rule. `mirrored`: see `GrapevineMeta`. */
export function isUncopied(rule: PhaseRule, mirrored: readonly string[]): boolean {
  return rule.phase === 'passthrough' || (rule.phase === 'mirror' && !mirrored.includes(ruleName(rule)));
}

/** What a snapshot of this state lacks. */
export function lacks(view: ReadView, mirrored: readonly string[]): readonly string[] {
  const remedy = 'run "consul snapshot save" at a Consul server too';
  const notes = clientRules(phaseRules(view))
    .filter((rule) => isUncopied(rule, mirrored))
    .map((rule) => `the archive lacks a complete copy of ${ruleName(rule)} (phase ${rule.phase}): ${remedy}`);
  if ((migrationSource(view)?.acl ?? 'off') !== 'off' && !hasAcls(view))
    notes.push(`the archive lacks the ACL tokens and policies, which Consul still owns: ${remedy}`);
  if (partsLeft(view).length > 0) notes.push('the archive was saved during an unfinished restore');
  return notes;
}

/** The settings of a snapshot that the fleet does not have, and that a restore does not bring back. */
export function leftOut(archive: ReadView, view: ReadView): readonly string[] {
  const present = new Set(settingsOf(view));
  return settingsOf(archive).flatMap((text) => (present.has(text) ? [] : `not restored: ${text}`));
}

/** To be called after a restore. */
export function sessionsLeftOut(archive: ReadView, view: ReadView): readonly string[] {
  const { length } = [...archive.live(Kind.session)].filter(({ key }) => !view.get(Kind.session, key)?.value);
  return length === 0
    ? []
    : [`not restored: ${length} of the sessions, whose nodes are gone or critical; their locks are free`];
}

function settingsOf(view: ReadView): readonly string[] {
  const { keys, services, acl } = sharesOf(view);
  const shared = [
    ...keys.map((prefix) => `the keys ${JSON.stringify(prefix)}`),
    ...services.map((name) => `the service ${JSON.stringify(name)}`),
    ...(acl ? ['the ACLs'] : []),
  ];
  return [
    ...readZones(view)
      .filter(({ prefix }) => prefix !== '' && !prefix.startsWith('_gw/'))
      .map(
        ({ prefix, ownerId }) =>
          `${zoneText(prefix)} at ${ownerName(view, ownerId)} (grapevine zone delegate)`,
      ),
    ...shared.map((what) => `the share of ${what} (grapevine share)`),
    ...readFollows(view).map(({ home, feed }) => `following ${feedText(feed)} of ${home} (grapevine follow)`),
    ...clientRules(phaseRules(view))
      .filter(({ phase }) => phase !== 'final')
      .map((rule) => `the phase ${rule.phase} of ${ruleName(rule)} (grapevine migrate)`),
    ...(hasAcls(view) ? ['the ACLs (grapevine acl bootstrap, then restore again)'] : []),
  ];
}

function ownerName(view: ReadView, id: string): string {
  const [group, node] = [readGroups(view).get(id), getNodeById(view, id)];
  return group ? `group ${group.name}` : node ? nodeValue(node).node : id;
}

function hasAcls(view: ReadView): boolean {
  return getAcl(view, 'bootstrap', '') !== undefined;
}
