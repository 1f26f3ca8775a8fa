import { errorText } from '../../../src/kernel/error-text.ts';
import type { MigrationKind } from '../../../src/state/migration/phases.ts';
import type { GatewayPort } from '../../ports/gateway-port.ts';
import { HttpConsulReader } from '../../consul/read/http-consul-reader.ts';
import type { NodeNames } from '../../consul/rules/gateway-names.ts';
import { Sweep, type SweepResult } from '../compare/sweep.ts';
import { Tally } from '../compare/tally.ts';
import type { SweepEvidence } from '../evidence/snapshot.ts';
import type { GatewayReader } from './answers/gateway-reader.ts';
import type { UntilScanned } from './scan-wait.ts';
import { shadowLimits } from './limits.ts';
import type { BackgroundQueue } from './load/background-queue.ts';
import type { Consul } from '../../consul/consul.ts';
import { withoutGatewaysOwn, type GatewaysOwn } from '../../consul/read/without-gateways-own.ts';

export interface VerifyOptions {
  readonly gateway: GatewayPort;
  readonly consul: Consul;
  readonly gatewayReader: GatewayReader;
  readonly queue: Pick<BackgroundQueue, 'signal'>;
  readonly recheckDelaysMs: readonly number[];
  readonly untilScanned: UntilScanned;
  /** In lower case. */
  readonly gatewayNodes: NodeNames;
  /** Called with all details once everything is compared. */
  readonly onDone?: (result: SweepResult) => void;
}

/** Compares all entries below a rule. Never rejects: a failure is in the result. */
export async function verify(
  options: VerifyOptions,
  of: MigrationKind,
  prefix: string,
): Promise<SweepEvidence> {
  const { gateway, gatewayReader, queue, recheckDelaysMs, gatewayNodes } = options;
  const ignored: Record<string, number> = {};
  const own: GatewaysOwn = {
    nodes: gatewayNodes,
    ignore: (rule, count) => (ignored[rule] = (ignored[rule] ?? 0) + count),
  };
  // At Consul a gateway's node has a prefix. A node with the gateway's plain name is somebody else's, and the sweep must see it.
  const gatewayNames = gateway.gateways().map(({ nodeName }) => nodeName.toLowerCase());
  const nodes = { has: (name: string) => gatewayNodes.has(name) && !gatewayNames.includes(name) };
  const source = withoutGatewaysOwn(options.consul.reader, { ...own, nodes });
  const startedMs = gateway.clock.fleetMs();
  let throughIndex = 0;
  const evidenceOf = (result: SweepResult | undefined, failure: string): SweepEvidence => ({
    of,
    prefix,
    startedMs,
    finishedMs: gateway.clock.fleetMs(),
    throughIndex,
    failure,
    ...countsOf(result),
    ignored: { ...result?.ignored, ...ignored },
  });
  try {
    // The reads that follow are no older than this index.
    const index = await options.consul.index();
    throughIndex = index.ok ? index.value : 0;
    const sweep = new Sweep({
      source,
      target: withoutGatewaysOwn(new HttpConsulReader(gatewayReader.connection), own),
      targetNode: gateway.nodeName,
      gatewayNames,
      prefixes: [prefix],
      kv: of === 'kv',
      catalog: of === 'catalog',
      recheckDelaysMs,
      untilScanned: (sinceMs) => options.untilScanned(of, prefix, sinceMs),
      reveal: false,
      clock: gateway.clock,
      signal: queue.signal,
      openMax: shadowLimits.openMax,
      leavesAhead: 2,
    });
    const result = await sweep.run();
    options.onDone?.(result);
    return evidenceOf(result, '');
  } catch (error) {
    return evidenceOf(undefined, errorText(error));
  }
}

type SweepCounts = Omit<
  SweepEvidence,
  'of' | 'prefix' | 'startedMs' | 'finishedMs' | 'throughIndex' | 'failure' | 'ignored'
>;

/** Zeros for a comparison that did not end. */
export function countsOf(result?: SweepResult): SweepCounts {
  const tally = result?.tally ?? new Tally();
  const { byKind, ...total } = tally.total();
  return {
    ...total,
    kinds: Object.fromEntries(Object.entries(byKind).filter(([, count]) => count > 0)),
    longestOpenMs: tally.longestOpenMs,
    filtered: result !== undefined && (result.filtered.source || result.filtered.target),
  };
}
