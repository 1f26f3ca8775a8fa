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
