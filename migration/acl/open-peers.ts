import type { OpenGateways, Phases } from '../ports/parts.ts';
import type { Peers } from '../fleet/peers.ts';

/** The gateways of earlier releases that enforce no ACLs although Consul has them. */
export function openPeers(
  phases: Pick<Phases, 'source'>,
  peers: Pick<Peers, 'list' | 'onHeard'>,
): OpenGateways {
  const names = (): readonly string[] => {
    const acl = phases.source?.acl;
    if (acl === undefined || acl === 'off') return [];
    return peers
      .list()
      .filter(({ facts }) => facts?.enforcesAcl === false)
      .map(({ member }) => member.nodeName);
  };
  return {
    names,
    onChange: (listener) => {
      let before = names().join();
      return peers.onHeard(() => {
        const now = names().join();
        if (now === before) return;
        before = now;
        listener();
      });
    },
  };
}
