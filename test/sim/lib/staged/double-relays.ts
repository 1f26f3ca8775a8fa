import type { Stage } from './stage.ts';

/**
 * Two gateways relay the same version of a key, one of them beside another key, which is then overwritten. The observer checks that
 * no gateway passes a part of an entry on as the whole, and that none is taken for a restored backup.
 */
export async function doubleRelays(stage: Stage): Promise<void> {
  const { fleet, rng } = stage;
  const { migration } = fleet;
  const prefix = rng.pick(migration.prefixes);
  const relay = (keys: readonly string[]): void => {
    const gateway = rng.pick(fleet.gateways);
    const records = keys.flatMap((key) => migration.source.record(key) ?? []);
    void stage.command(gateway, { kind: 'mirror-apply', source: 'late', timeline: 0, records, cursors: {} });
  };
  for (let n = 0; !stage.isEnding; n++) {
    const isLent = (): boolean => fleet.up.every((each) => migration.phaseOf(each, prefix) === 'local-reads');
    if (isLent()) {
      const [a, b] = [`${prefix}relayed/${n}/a`, `${prefix}relayed/${n}/b`];
      for (const key of [a, b]) migration.source.put(key, 'first');
      for (const keys of rng.shuffled([[a], [a, b]])) relay(keys);
      migration.source.put(b, 'second');
      relay([b]);
      stage.count('double relay');
    }
    await stage.sleep(rng.exponential(500));
  }
}
