import { ConnectionError } from '../http/connection.ts';
import type { SourceAsker } from '../proxy/source-proxy.ts';
import type { NodeReading } from './consul-reader.ts';
import { ConsulRequests, metaOf } from './consul-requests.ts';
import { defaultBounds, HttpConsulReader } from './http-consul-reader.ts';
import { sharedRequester } from './shared-reader.ts';

/** A node of Consul with all that is on it. */
export interface SourceNode extends NodeReading {
  /** The reading shows nothing older than this index. */
  readonly index: number;
}

/** No node matches: the answer is short, and has the index of all nodes. A missing node is answered with index 1. */
const nodesIndexPath = '/v1/catalog/nodes?consistent&filter=Node==%22%22';

/** Undefined: the node could not be read, or the answers do not show everything. */
export async function readSourceNode(
  source: SourceAsker,
  token: string,
  name: string,
): Promise<SourceNode | undefined> {
  const requester = sharedRequester(source, token);
  try {
    const nodes = metaOf(await new ConsulRequests(requester).getWhole(nodesIndexPath, defaultBounds.other));
    const reading = await new HttpConsulReader(requester).node(name);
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
