import type { Api } from '../../compat/client/api.ts';
import type { GroupRow, MemberRow } from '../../compat/fleet/fleet-json.ts';
import { shownKey } from '../../compat/text/format.ts';
import { gatewayHealthCheck } from '../consul/rules/gateway-nodes.ts';
import { ownSessionNames } from '../consul/rules/keeper.ts';
import type { StatusBody } from '../status.ts';
import { sessionText } from '../swap/server/sessions-at-risk.ts';
import { isPlainAddress } from './scripts.ts';

// What bin/script-functions.sh asks a gateway. Each list has one item in each line, and no heading. Scripts that operators have
// kept read these lines, so their form must not change. Text that others have chosen is quoted, and comes last.

interface Node {
  readonly Node: string;
  readonly Address: string;
}

export const scriptFacts = {
  /** The phase of each rule, without that of a rehearsal. */
  async phases(api: Api): Promise<readonly string[]> {
    const { rules } = await api.own<StatusBody>('GET', '/v1/grapevine/migration/status');
    return rules.flatMap(({ phase, rehearsal }) => (rehearsal === true ? [] : phase));
  },

  /** The address of Consul's leader. */
  async leader(api: Api): Promise<readonly string[]> {
    const address = await api.json<string>('GET', '/v1/status/leader');
    return address === '' ? [] : [address.replace(/^\[?(.*?)\]?:\d+$/, '$1')];
  },

  /** The addresses of the gateways that are alive. */
  async gateways(api: Api): Promise<readonly string[]> {
    return (await membersOf(api)).flatMap(({ Addr, State }) => (State === 'alive' ? Addr : []));
  },

  /** The names of the groups. */
  async groups(api: Api): Promise<readonly string[]> {
    return (await api.own<readonly GroupRow[]>('GET', '/v1/grapevine/groups')).map(({ Name }) => Name);
  },

  /** `ADDRESS NAME` of each host whose agent is alive, be it Consul's or a light one. */
  async hosts(api: Api): Promise<readonly string[]> {
    type Check = { readonly Node: string; readonly Status: string };
    const filter = `CheckID == "serfHealth" or CheckID == "${gatewayHealthCheck}"`;
    const [nodes, checks, servers, gateways] = await Promise.all([
      nodesOf(api),
      api.json<readonly Check[]>('GET', '/v1/health/state/any', { query: { filter } }),
      api.json<readonly Node[]>('GET', '/v1/catalog/service/consul'),
      membersOf(api),
    ]);
    const alive = new Set(checks.flatMap(({ Node, Status }) => (Status === 'passing' ? Node : [])));
    const others = new Set([...servers.map(({ Address }) => Address), ...gateways.map(({ Addr }) => Addr)]);
    return nodes
      .filter(({ Node, Address }) => alive.has(Node) && !others.has(Address) && isPlainAddress(Address))
      .map(({ Node, Address }) => `${Address} ${shownKey(Node)}`);
  },

  /** `ID ADDRESS TEXT` of each session of a client. The ID is shortened, and the address is that of its node, or `-`. */
  async sessions(api: Api): Promise<readonly string[]> {
    type Session = { readonly ID: string; readonly Name: string; readonly Node: string };
    const [sessions, nodes] = await Promise.all([
      api.json<readonly Session[]>('GET', '/v1/session/list'),
      nodesOf(api),
    ]);
    const addresses = new Map(nodes.map(({ Node, Address }) => [Node, isPlainAddress(Address) && Address]));
    return sessions
      .filter(({ Name }) => !ownSessionNames.includes(Name))
      .map(
        (each) =>
          `${each.ID.slice(0, 8)} ${addresses.get(each.Node) || '-'} ${sessionText(each)} on ${shownKey(each.Node)}`,
      );
  },
} as const;

const nodesOf = (api: Api): Promise<readonly Node[]> => api.json('GET', '/v1/catalog/nodes');
const membersOf = (api: Api): Promise<readonly MemberRow[]> => api.own('GET', '/v1/grapevine/members');
