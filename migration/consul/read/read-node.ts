import { ConnectionError } from '../http/connection.ts';
import type { NodeReading } from './consul-reader.ts';
import { metaOf } from './consul-requests.ts';
import { defaultBounds } from './http-consul-reader.ts';
import type { Consul } from '../consul.ts';

/** A node of Consul with all that is on it. */
export interface SourceNode extends NodeReading {
  /** The reading shows nothing older than this index. */
  readonly index: number;
}

/**
 * The filter matches no node, so the response is short and has the index of all nodes. A read of a missing node would return
 * index 1.
 */
const nodesIndexPath = '/v1/catalog/nodes?consistent&filter=Node==%22%22';

/** Undefined: the node could not be read, or the responses do not show everything. */
export async function readSourceNode(consul: Consul, name: string): Promise<SourceNode | undefined> {
  try {
    const nodes = metaOf(await consul.requests.getWhole(nodesIndexPath, defaultBounds.other));
    const reading = await consul.reader.node(name);
    const metas = [nodes, reading.servicesMeta, reading.checksMeta];
    if (metas.some(({ knownLeader, filtered }) => !knownLeader || filtered)) return undefined;
    const [all, services, checks] = metas.map(({ index }) => index ?? 0) as [number, number, number];
    if (Math.min(all, services, checks) === 0) return undefined;
    return { ...reading, index: Math.max(all, Math.min(services, checks)) };
  } catch (error) {
    if (!(error instanceof ConnectionError)) throw error;
    return undefined;
  }
}
