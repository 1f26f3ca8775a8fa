import type { Plan } from './plan.ts';

/** The larger of the sites in docs/performance.md and docs/install.md, and what its gateway needed. */
const measured = {
  keys: 300_000,
  nodes: 5000,
  dataBytes: 242e6,
  memoryMib: 942,
  diskMib: 318,
};
/** From the smaller site, which needs more for its size: 23 % for three tenths of it. */
const cores = 0.23 / 0.3;
/** The memory that the two measured sites needed whatever their size. */
const baseMemoryMib = 403;

/** Roughly what the gateway that replicates needs, in sentences. It scales the measured site by the measure in which this one is largest. */
export function gatewayNeeds(size: Pick<Plan, 'keys' | 'nodes' | 'bytesEstimated'>): readonly string[] {
  const share = Math.max(
    size.keys / measured.keys,
    size.nodes / measured.nodes,
    size.bytesEstimated / measured.dataBytes,
  );
  const memoryMib = baseMemoryMib + share * (measured.memoryMib - baseMemoryMib);
  // Limits have as much room as those of the manual, and the disk has room for a snapshot and a restore.
  const gib = (mib: number): string => `${Math.max(1, Math.ceil(mib / 1024))} GiB`;
  const lines = [
    `About ${gib(1.65 * memoryMib)} of memory, and ${gib(3 * share * measured.diskMib)} of disk.`,
  ];
  const percent = Math.round(100 * share * cores);
  if (percent < 10) return [...lines, 'No core of its own at this size.'];
  lines.push(
    `A core of its own. Replication uses one core only, and at this size a busy Consul takes about ${percent} % of a core ` +
      'like those in docs/performance.md, or about 5 times the CPU that Consul uses now.' +
      (percent > 50
        ? ' If the core fills up, gates on lag stop the migration: migrate at a quiet time, or raise migration.limits.lag.'
        : '') +
      (share > 1 ? ' No site of this size was measured, so these figures are extrapolated.' : ''),
  );
  return lines;
}
