import { CommandFailure } from '../../compat/client/failure.ts';
import type { SnapshotMeta } from '../../compat/snapshot/archive-format.ts';
import { isUncopied, ruleName } from '../../compat/snapshot/notes.ts';
import { clientRules } from '../../src/state/migration/phases.ts';
import { phaseRules, PhaseTable } from '../../src/state/migration/rules.ts';
import { overlap, readFollows } from '../../src/state/sharing/settings.ts';
import type { ReadView } from '../../src/state/store.ts';
import { withUnpacked } from '../fleet/snapshot-inspect.ts';
import { recordsOfConsul, recordsOfGateway, type KeyValue } from '../fleet/snapshot-records.ts';

export interface ArchivedKeys {
  readonly meta: SnapshotMeta;
  readonly keys: ReadonlyMap<string, KeyValue>;
  /** The paths of Vault's storage that overlap the prefix. */
  readonly vaults: readonly string[];
}

const vaultKey = 'core/keyring';

/** The keys below a prefix in an archive of a gateway or of Consul. */
export function archivedKeys(file: string, prefix: string): Promise<ArchivedKeys> {
  return withUnpacked(file, async ({ meta, stateFile }) => {
    const { grapevine } = meta;
    const records = grapevine
      ? recordsOfGateway(stateFile, (view) => expectComplete(view, prefix, grapevine.mirrored))
      : recordsOfConsul(stateFile);
    const [keys, vaults] = [new Map<string, KeyValue>(), [] as string[]];
    for await (const { key, entry } of records) {
      if (key === undefined || entry === undefined) continue;
      if (key.startsWith(prefix)) keys.set(key, entry());
      if (key.endsWith(`/${vaultKey}`)) vaults.push(key.slice(0, -vaultKey.length));
    }
    return { meta, keys, vaults: vaults.filter((path) => overlap(path, prefix)) };
  });
}

function expectComplete(archive: ReadView, prefix: string, mirrored: readonly string[]): void {
  const start = `The archive has no complete copy of ${JSON.stringify(prefix)}`;
  const rule = new PhaseTable(clientRules(phaseRules(archive)))
    .under(prefix)
    .find((each) => isUncopied(each, mirrored));
  if (rule !== undefined)
    throw new CommandFailure(
      `${start}: ${ruleName(rule)} were in the phase ${rule.phase} when it was saved. Use a snapshot of Consul.`,
    );
  const follow = readFollows(archive).find(
    ({ feed, facts }) => feed.of === 'keys' && facts === null && overlap(feed.prefix, prefix),
  );
  if (follow !== undefined)
    throw new CommandFailure(
      `${start}: it was still being copied from ${follow.home}. Use an archive from there.`,
    );
}
