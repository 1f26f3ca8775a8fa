import { ok } from '../../src/kernel/result.ts';
import type { SourceContext } from '../ports/parts.ts';
import {
  read,
  readAgents,
  readDatacenters,
  readMesh,
  readServerServices,
  unusedEntriesText,
  type Agents,
  type Reading,
} from '../consul/read/inventory.ts';
import { agentSelfOf } from '../consul/rules/agent-settings.ts';
import { uncopiedText, type UncopiedKeys } from '../consul/rules/uncopied-keys.ts';
import type { GateFinding } from '../gate.ts';
import { namingCatalog, type Mark } from '../ports/naming.ts';
import { isAttachedNode } from '../../src/state/catalog/attached-nodes.ts';
import { serfHealth } from '../../src/state/catalog/find-check.ts';
import type { RowView } from '../../src/state/store.ts';
import { isSharedNode } from '../consul/rules/gateway-nodes.ts';

// What a migration leaves at Consul, and what to do about it. The plan and the gates show the same texts.
// What cannot be read is a warning here, because `final` must be possible after Consul has died. Before a cutover, a read without
// a response turns the gate `source-reachable` red.

/** What stays at Consul of its catalog. */
export interface LeftBehind {
  readonly agents: Reading<Agents>;
  readonly serverServices: Reading<readonly string[]>;
  /** Set if servers have services, which a migration in place would keep. */
  readonly fitsInPlace?: boolean;
  readonly mesh: Awaited<ReturnType<typeof readMesh>>;
}

const namesShown = 5;

export async function readLeftBehind(context: SourceContext, view?: RowView): Promise<LeftBehind> {
  const { consul } = context;
  const [agents, mesh] = await Promise.all([readUnswapped(context, view), readMesh(consul)]);
  const serverServices = agents.ok ? await readServerServices(consul, agents.value.servers) : agents;
  if (!agents.ok || !serverServices.ok || serverServices.value.length === 0)
    return { agents, serverServices, mesh };
  const [datacenters, body] = await Promise.all([readDatacenters(consul), read(consul, '/v1/agent/self')]);
  const self = body.ok ? agentSelfOf(body.value.toString()) : undefined;
  // Bitnami's image cannot be swapped.
  if (String(self?.fields('DataDir')).startsWith('/bitnami/')) return { agents, serverServices, mesh };
  const isAlone = datacenters.ok && datacenters.value.length === 1;
  const fitsInPlace = isAlone && [1, 3, 5].includes(agents.value.servers.length) && mesh.found.length === 0;
  return { agents, serverServices, mesh, fitsInPlace };
}

/** With the gateway's `view`, swapped machines are left out: Consul counts a placeholder as an agent, and an old agent for some more seconds. */
export async function readUnswapped(
  { consul }: Pick<SourceContext, 'consul'>,
  view?: RowView,
): Promise<LeftBehind['agents']> {
  const agents = await readAgents(consul);
  if (!agents.ok || view === undefined) return agents;
  const isSwapped = (node: string): boolean =>
    isAttachedNode(view, node) && serfHealth(view, node)?.status === 'passing';
  return ok({
    servers: agents.value.servers.filter((node) => !isSharedNode(view, node)),
    clients: agents.value.clients.filter((node) => !isSwapped(node)),
  });
}

export function isDnsTokenless({ phases, settings }: Pick<SourceContext, 'phases' | 'settings'>): boolean {
  return phases.source?.acl === 'deny' && settings.acl.dnsToken === '';
}

const clean = (detail: string): GateFinding => ({ state: 'green', detail });
const warning = (textOf: (mark: Mark) => string): GateFinding => ({
  state: 'green',
  warns: true,
  ...namingCatalog(textOf),
});
const red = (textOf: (mark: Mark) => string): GateFinding => ({ state: 'red', ...namingCatalog(textOf) });
const notChecked = (what: string, why: string): GateFinding =>
  warning((mark) => `${what} could not be checked: ${mark(why)}`);
const noSource = warning(() => 'Consul could not be checked: this gateway has no migration.source');

function listed(names: readonly string[], mark: Mark): string {
  const more = names.length > namesShown ? ` and ${names.length - namesShown} more` : '';
  return (
    names
      .slice(0, namesShown)
      .map((name) => mark(JSON.stringify(name)))
      .join(', ') + more
  );
}

/** Undefined: the gateway that would know does not tell. */
export function judgeUncopiedKeys(uncopied: UncopiedKeys | undefined): GateFinding {
  if (uncopied === undefined)
    return warning(() => 'keys could not be checked: no gateway is replicating them');
  if (uncopied.count === 0) return clean('every key can be copied');
  const detail =
    `${uncopiedText(uncopied)}. Clients of the gateways cannot read such a key. Split, rename or delete it at Consul; ` +
    'if you skip this gate, it stays there';
  return { state: 'red', detail, keys: uncopied.some.map(({ key }) => key) };
}

export function judgeClientAgents(left: LeftBehind | undefined): GateFinding {
  if (left === undefined) return noSource;
  if (!left.agents.ok) return notChecked('client agents', left.agents.error);
  const { clients } = left.agents.value;
  const services = left.serverServices.ok ? left.serverServices.value : [];
  const frozen =
    "After the catalog's cutover the gateways receive no updates from them, so a service that fails there stays passing";
  const problems = (mark: Mark): readonly (string | false)[] => [
    clients.length > 0 &&
      `Consul's client agents on ${listed(clients, mark)} still report to Consul. ${frozen}. Replace each with "grapevine swap" first`,
    services.length > 0 &&
      `Services are registered at the agents of Consul's servers: ${listed(services, mark)}. ${frozen}. ` +
        (left.fitsInPlace === true
          ? 'Swap the servers, which keeps these services: "grapevine migrate init" prints the commands. For separate gateways, see "Services on Consul\'s servers" in docs/swap-a-server.md'
          : 'Start a light agent beside each server, with its own node_name, data_dir and ports. Register the services there, and deregister them at the server'),
  ];
  if (clients.length + services.length > 0) return red((mark) => problems(mark).filter(Boolean).join('. '));
  return left.serverServices.ok
    ? clean('no client agent reports to Consul')
    : notChecked("services on Consul's servers", left.serverServices.error);
}

export function judgeServers(left: LeftBehind | undefined): GateFinding {
  if (left?.agents.ok === true && left.agents.value.servers.length === 0)
    return clean("Consul's servers are swapped");
  const known = (mark: Mark): string =>
    left?.agents.ok === true ? ` ${listed(left.agents.value.servers, mark)}` : '';
  return warning(
    (mark) =>
      `Consul's servers${known(mark)} stay in the catalog as passing nodes until they are deregistered. ` +
      '`grapevine migrate finish` does that',
  );
}

export function judgeMesh(left: LeftBehind | undefined): GateFinding {
  if (left === undefined) return noSource;
  const { found, unread, unusedEntries } = left.mesh;
  if (unusedEntries !== undefined) return warning((mark) => unusedEntriesText(listed(unusedEntries, mark)));
  if (found.length === 0)
    return unread.length === 0
      ? clean('Consul has no service mesh')
      : notChecked('the service mesh', unread.join('; '));
  return red(
    (mark) =>
      `Consul has ${found.map(({ sort, names }) => `${sort} (${listed(names, mark)})`).join(', ')}. The gateways have no service mesh: ` +
      'sidecars get no configuration, and intentions are not enforced. Move these services off the mesh first, or keep Consul',
  );
}

/** `tokenless`: gateways that have no token for DNS, while Consul denies by default. */
export function judgeDnsToken(tokenless: readonly string[]): GateFinding {
  if (tokenless.length === 0) return clean('DNS has a token, or needs none');
  return warning(
    (mark) =>
      `Consul denies by default, and DNS has no token at ${listed(tokenless, mark)}. Every name that the anonymous token may not ` +
      'read is NXDOMAIN there. Set acl.tokens.dns, or run "grapevine acl set-agent-token dns TOKEN"',
  );
}
