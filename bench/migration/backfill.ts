import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { RealConsul } from '../../test/support/real-consul.ts';
import { prefix } from './keys.ts';
import type { MigratingGateway } from './migrating-gateway.ts';
import { pause } from './migrating-gateway.ts';

interface ReplicationStatus {
  readonly backfilled: boolean;
  readonly items: number;
}

/** Milliseconds from the order to copy until all keys are stored on the gateway's disk. */
export async function measureBackfill(migrating: MigratingGateway, keys: number): Promise<number> {
  const [tookMs] = await Promise.all([untilCopied(migrating, keys), migrating.walk(prefix, ['mirror'])]);
  return tookMs;
}

/** Milliseconds until the gateway has compared all keys with the source once. */
export async function untilCopied({ client }: MigratingGateway, keys: number): Promise<number> {
  const startedMs = performance.now();
  for (;;) {
    const { backfilled, items } = await replicationOf(client, 'kv', prefix);
    if (backfilled && items >= keys) break;
    if (performance.now() - startedMs > Math.max(120_000, keys))
      throw new Error(`not copied in time: ${items} of ${keys}`);
    await pause(Math.max(25, keys / 4000));
  }
  return performance.now() - startedMs;
}

interface Status {
  readonly gateways: readonly {
    readonly status: {
      readonly rules: readonly {
        readonly kind: string;
        readonly prefix: string;
        readonly tail: ReplicationStatus | null;
      }[];
    } | null;
  }[];
}

export async function replicationOf(
  client: MigratingGateway['client'],
  kind: 'kv' | 'catalog',
  under: string,
): Promise<ReplicationStatus> {
  const status = await client.json<Status>('/v1/grapevine/migration/status');
  const rule = status.gateways[0]?.status?.rules.find((each) => each.kind === kind && each.prefix === under);
  return rule?.tail ?? { backfilled: false, items: 0 };
}

export interface ExportImport {
  readonly exportMs: number;
  readonly importMs: number;
  /** How many keys were imported. The time for all keys is estimated from them. */
  readonly imported: number;
}

/** Times `consul kv export` of all keys, and `consul kv import` of the first `part` of them into another Consul. */
export async function measureExportImport(
  source: RealConsul,
  target: RealConsul,
  place: string,
  part: number,
): Promise<ExportImport> {
  const exportedMs = performance.now();
  const exported = await source.cli(['kv', 'export', prefix]);
  const exportMs = performance.now() - exportedMs;
  if (exported.code !== 0) throw new Error(`consul kv export: ${exported.stderr}`);
  const entries = JSON.parse(exported.stdout) as readonly unknown[];
  const some = entries.slice(0, part);
  const file = join(place, 'part.json');
  await writeFile(file, JSON.stringify(some));
  const importedMs = performance.now();
  const imported = await target.cli(['kv', 'import', `@${file}`]);
  const importMs = performance.now() - importedMs;
  if (imported.code !== 0) throw new Error(`consul kv import: ${imported.stderr}`);
  return { exportMs, importMs, imported: some.length };
}
