import { msText } from '../report/number-text.ts';
import { count, plural } from '../../compat/text/format.ts';
import { siteMs } from '../consul/cluster/distances.ts';
import { federationGain } from './federation-gain.ts';
import type { Distances, Suitability } from './model.ts';

export interface VerdictFacts {
  /** What Consul has and gateways cannot replace, a sentence each. */
  readonly blockers: readonly string[];
  /** What could not be seen, and might be such a thing. */
  readonly unseen: readonly string[];
  readonly distances: Distances;
}

/** Whether Grapevine suits a cluster: nothing in it needs Consul, and its writes or its reads of other datacenters cross a WAN. */
export function verdictOf({ blockers, unseen, distances }: VerdictFacts): Suitability {
  if (blockers.length > 0) return { answer: 'no', reasons: blockers };
  if (unseen.length > 0) return { answer: 'unknown', reasons: unseen.map((what) => `Not seen: ${what}.`) };
  const { sites } = distances;
  const federated = federationGain(distances);
  const fits = 'Nothing was found that needs Consul.';
  const far = sites.filter(({ writeNowMs, writeOwnKeyMs }) => writeNowMs - writeOwnKeyMs > siteMs);
  const [slowest] = far.toSorted((a, b) => b.writeNowMs - a.writeNowMs);
  if (slowest !== undefined) {
    const sum = (of: typeof sites): number => of.reduce((all, { nodes }) => all + nodes, 0);
    const gain =
      `Writes of ${count(sum(far))} of ${plural(sum(sites), 'node')} cross a WAN. Around ${slowest.around} one takes about ` +
      `${msText(slowest.writeNowMs)}, and would take ${msText(slowest.writeOwnKeyMs)} for keys that this site owns.`;
    const condition =
      'The gain needs prefixes that are written mostly from one site. Gateways count who writes what.';
    return { answer: 'yes', reasons: [fits, gain, condition, ...federated] };
  }
  if (sites.length === 0 && federated.length > 0) return { answer: 'yes', reasons: [fits, ...federated] };
  if (sites.length === 0) {
    const none =
      'Consul has no network coordinate of its leader, so the gain cannot be estimated. Coordinates appear about a minute after a start, unless disable_coordinates is set.';
    return { answer: 'unknown', reasons: [fits, none] };
  }
  const near = `All nodes are within ${siteMs} ms of the leader, so writes would get no faster, and Consul orders all of them.`;
  return { answer: federated.length > 0 ? 'yes' : 'little-gain', reasons: [fits, ...federated, near] };
}
