import { bytes, count, duration } from '../../compat/text/format.ts';
import { entryBytes } from './keys/leaf-planner.ts';
import { defaultReplicationLimits } from './limits.ts';

/** What shortens the lag of parts that are polled. */
const remedy =
  'give migration.source an https:// address of Consul, or raise both migration.limits.connections and ' +
  "Consul's limits.http_max_conns_per_client; or accept the lag with migration.limits.lag";

export function pollingAdvice(polled: number, all: number): string {
  return `${count(polled)} of ${count(all)} parts are polled, for lack of connections: ${remedy}`;
}

export interface ConsulSize {
  readonly keys: number;
  readonly nameBytes: number;
  readonly valueBytes: number;
  readonly services: number;
  /** The size of the list of all checks. */
  readonly checksBytes: number;
}

export interface ConsulLink {
  readonly watchesMax: number;
  readonly requestsPerSecondMax: number;
}

/** The initial copy reads each check with its instance and node, and once more in the scan. */
const catalogPerChecks = 4.5;
/** Leaves are on average a third full. */
const leafFill = 1 / 3;
/** The polling of a busy tree spends about half of its requests and bytes on the values that have changed. */
const busyFactor = 2;

/** Roughly what replication will read from Consul, in sentences. */
export function readingForecast(size: ConsulSize, link: ConsulLink): readonly string[] {
  const { scanBytesPerSecond, pollBytesPerSecond, leafNamesMax, leafBytesAim, tickMs } =
    defaultReplicationLimits;
  const keyBytes = entryBytes(size.nameBytes, size.valueBytes, size.keys);
  const leaves = Math.ceil(Math.max(size.keys / leafNamesMax, keyBytes / leafBytesAim) / leafFill);
  const polled = Math.max(0, leaves + size.services - link.watchesMax);
  const roundMs =
    1000 * busyFactor * Math.max(polled / link.requestsPerSecondMax, size.nameBytes / pollBytesPerSecond);
  const scanMs = (1000 * Math.max(size.nameBytes, size.checksBytes)) / scanBytesPerSecond;
  const lines = [
    `The initial copy reads about ${bytes(keyBytes + 3 * size.nameBytes + catalogPerChecks * size.checksBytes)} from Consul, ` +
      'and a full comparison or a rollback about as much again. Otherwise replication reads what changes, with at most ' +
      `${link.requestsPerSecondMax} requests/s.`,
  ];
  if (scanMs > 10 * tickMs) {
    lines.push(
      `While data changes, it also lists all names (${bytes(size.nameBytes)}) and checks (${bytes(size.checksBytes)}) at ` +
        `${bytes(scanBytesPerSecond)}/s each. A key with a new prefix that is written directly at Consul, and the output of a ` +
        `passing check, can take ${duration(scanMs)}.`,
    );
  }
  if (polled > 0 && roundMs > 4 * tickMs) {
    lines.push(
      `About ${count(polled)} services and groups of keys must be polled, so instances and directly written keys can take ` +
        `${duration(roundMs)}. Health is not affected. To shorten that, ${remedy}.`,
    );
  }
  return lines;
}

/** The larger of the sites in docs/performance.md and docs/install.md, and what its gateway needed. */
const measured = {
  keys: 300_000,
  nodes: 5000,
  dataBytes: 242e6,
  memoryMib: 927,
  diskMib: 322,
  coreShare: 0.83,
};
/** The memory that the two measured sites needed whatever their size. */
const baseMemoryMib = 400;

/** Roughly what the gateway that replicates needs, in sentences. It scales the measured site by the measure in which this one is largest. */
export function gatewayForecast(size: ConsulSize & { readonly nodes: number }): readonly string[] {
  const dataBytes = entryBytes(size.nameBytes, size.valueBytes, size.keys) + size.checksBytes;
  const share = Math.max(
    size.keys / measured.keys,
    size.nodes / measured.nodes,
    dataBytes / measured.dataBytes,
  );
  const memoryMib = baseMemoryMib + share * (measured.memoryMib - baseMemoryMib);
  // Limits have as much room as those of the manual, and the disk has room for a snapshot and a restore.
  const gib = (mib: number): string => `${Math.max(1, Math.ceil(mib / 1024))} GiB`;
  const lines = [
    `About ${gib(1.8 * memoryMib)} of memory, and ${gib(3 * share * measured.diskMib)} of disk.`,
  ];
  const percent = Math.round(100 * share * measured.coreShare);
  if (percent < 25) return [...lines, 'No core of its own at this size.'];
  lines.push(
    `A core of its own. Replication uses one core only, and at this size a busy Consul takes about ${percent} % of a fast one ` +
      '(docs/performance.md), or 3.5 times the CPU that Consul uses now.' +
      (percent > 50
        ? ' If the core fills up, gates on lag stop the migration: migrate at a quiet time, or raise migration.limits.lag.'
        : '') +
      (share > 1 ? ' No site of this size was measured, so these figures are extrapolated.' : ''),
  );
  return lines;
}
