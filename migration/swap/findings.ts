import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { gatewayNodePrefix } from '../consul/rules/gateway-names.ts';
import type { HostFacts } from '../operators/host-facts.ts';
import { plural } from '../../compat/text/format.ts';
import { meshProblem, type ConsulFiles, type Registrations } from './consul-files.ts';
import type { Results } from './host.ts';
import type { Running, Self } from './running-agent.ts';
import { nodeNameText, otherNameText } from './swap-order.ts';

// What speaks against a swap. These functions only compare; `inspect.ts` gathers what they need.

export interface Finding {
  /** `blocks`: a swap cannot work. `loses`: it works and something is lost, so it takes `-force`. */
  readonly level: 'blocks' | 'loses' | 'note';
  readonly text: string;
}

export const blocks = (text: string): Finding => ({ level: 'blocks', text });
export const loses = (text: string): Finding => ({ level: 'loses', text });
export const note = (text: string): Finding => ({ level: 'note', text });

const quoted = (name: string): string => JSON.stringify(name);

/** The light agent must be the same node as Consul's agent. `nodeId`: the one that it would take. */
export function identityFindings(
  config: AgentConfig,
  nodeId: string,
  { Config, Member }: Self,
): readonly Finding[] {
  if (Config.Server !== config.server) {
    return [
      blocks(
        Config.Server
          ? `this is one of Consul's servers: "grapevine migrate init" writes the file for its swap`
          : "this is none of Consul's servers: remove the servers' file from it, which has the gateways' secrets",
      ),
    ];
  }
  const facts = [
    ['node name', Config.NodeName, config.nodeName, '-node'],
    ['datacenter', Config.Datacenter, config.datacenter, '-datacenter'],
    ['address', Member.Addr, config.advertiseAddr, '-advertise'],
    ['node id', Config.NodeID, nodeId, '-data-dir'],
  ] as const;
  return facts
    .filter(([, running, configured]) => running !== configured)
    .map(([what, running, configured, flag]) =>
      blocks(
        `Consul's agent has the ${what} ${quoted(running)}, and this configuration gives ${quoted(configured)}: ` +
          (config.server
            ? `put the value of Consul's flag ${flag} into its files`
            : `pass the flags and files that Consul's agent was started with (${flag})`),
      ),
    );
}

/** What the host's programs get from Consul's agent, by its configuration, and would not get from a light agent. */
export function servingFindings({ given, httpsListeners }: AgentConfig): readonly Finding[] {
  const { https = -1 } = given.ports ?? {};
  if (https <= 0 || httpsListeners.length > 0) return [];
  return [
    loses(
      `the HTTPS port ${https} closes, because a light agent gets no certificate by auto_encrypt or auto_config: set ` +
        'tls.https.cert_file and tls.https.key_file ("grapevine tls cert create -client" makes them)',
    ),
  ];
}

/** The gateways learn of Consul's events from one of its servers, which drops those whose filters do not match itself. */
export function eventFindings({ watches }: AgentConfig, facts: HostFacts | undefined): readonly Finding[] {
  if (!facts?.consul || facts.phase === 'final' || watches.every(({ type }) => type !== 'event')) return [];
  return [
    facts.consul.readsEvents
      ? note(
          'this host has a watch of events. An event with a filter (-node, -service, -tag) that is fired directly at Consul ' +
            'will not reach it: fire such events at a gateway or on a swapped host',
        )
      : loses(
          "this host's watch of events would get old events again, and none with a filter: add " +
            'event_prefix "" { policy = "read" } to the policy of the migration token. If it has that rule, Consul has not told ' +
            "the token's permissions: try again",
        ),
  ];
}

/** For an undo. Only a warning, because Consul's unit may have the flag `-retry-join`, which this command was not given. */
export function joinFindings({ given }: AgentConfig): readonly Finding[] {
  if ([...(given.retry_join ?? []), ...(given.start_join ?? [])].length > 0) return [];
  return [
    note(
      "this configuration has no retry_join, so Consul's agent may not find its servers, and this host's services would stay " +
        "missing. Add retry_join and Consul's encrypt before you start that agent, unless its command line has them",
    ),
  ];
}

export function unmovableFindings(
  { unmovable }: ConsulFiles,
  { services }: Registrations,
): readonly Finding[] {
  return [
    ...unmovable.map(({ what, id, file, why }) =>
      loses(id === '' ? `${file} is left behind: ${why}` : `${what} ${quoted(id)} is left behind: ${why}`),
    ),
    ...services.flatMap(({ value }) => {
      const why = meshProblem(value);
      return why === undefined
        ? []
        : loses(`service ${quoted(value.id)} stays registered but cannot work: ${why}`);
    }),
  ];
}

/** Compares what Consul's agent runs with what its files say. They differ after an edit without a reload, or with a missing flag. */
export function runningFindings(
  { Stats }: Self,
  running: Running,
  host: Registrations,
  files: ConsulFiles,
): readonly Finding[] {
  const remedy = 'pass all of its -config-dir and -config-file flags, or run "consul reload" first';
  const compare = (
    what: 'service' | 'check',
    total: number,
    seen: readonly string[],
    moving: readonly string[],
  ): readonly Finding[] => {
    const stored = what === 'check' ? files.checks.map(({ definition }) => definition.checkId) : [];
    const known = new Set([
      ...moving,
      ...stored,
      ...files.unmovable.flatMap((each) => (each.what === what ? each.id : [])),
    ]);
    const unknown = seen.filter((id) => !known.has(id));
    const hidden = total - known.size - unknown.length;
    const extra = seen.length >= total ? moving.filter((id) => !seen.includes(id)) : [];
    return [
      ...unknown.map((id) =>
        loses(`Consul's agent runs ${what} ${quoted(id)}, which is in none of these files: ${remedy}`),
      ),
      ...(hidden > 0
        ? [loses(`Consul's agent runs ${plural(hidden, what)} more than these files have: ${remedy}`)]
        : []),
      ...extra.map((id) =>
        loses(
          `${what} ${quoted(id)} is in these files, but Consul's agent does not run it: run "consul reload" first`,
        ),
      ),
    ];
  };
  const changed = host.services.filter(({ value: { id, service, address, port, tags } }) => {
    const { Service, Address, Port, Tags } = running.services[id] ?? {
      Service: service,
      Address: address,
      Port: port,
      Tags: tags,
    };
    return (
      JSON.stringify([Service, Address, Port || port, Tags ?? []]) !==
      JSON.stringify([service, address, port, tags])
    );
  });
  return [
    ...compare(
      'service',
      Number(Stats.agent.services),
      Object.keys(running.services),
      host.services.map(({ value }) => value.id),
    ),
    ...compare(
      'check',
      Number(Stats.agent.checks),
      [...running.results.keys()],
      host.checks.map(({ definition }) => definition.checkId),
    ),
    ...changed.map(({ value }) =>
      loses(
        `service ${quoted(value.id)} runs with another name, address, port or tags than its file has: run "consul reload", or register it again`,
      ),
    ),
  ];
}

/** A check that works only for Consul's process, for example a script that a container lacks, would take its service out. */
export function checkFindings(atConsul: Results, here: Results): readonly Finding[] {
  return [...here]
    .filter(
      ([id, { status }]) => status === 'critical' && (atConsul.get(id)?.status ?? 'critical') !== 'critical',
    )
    .map(([id, { output }]) =>
      loses(
        `check ${quoted(id)} is ${atConsul.get(id)?.status} at Consul's agent, but fails here: ${quoted(output.slice(0, 200))}`,
      ),
    );
}

/** `facts`: undefined if the gateways migrate nothing. */
export function consulFindings(
  facts: HostFacts | undefined,
  holders: readonly Holder[] = [],
): readonly Finding[] {
  if (facts === undefined)
    return [loses("no gateway has a migration.source, so Consul's clients would no longer see this host")];
  const { phase, consul } = facts;
  if (consul === null) {
    const text = "the gateways cannot read this host at Consul's servers";
    return [
      phase === 'final'
        ? note(text)
        : loses(`${text}, so Consul's clients may lose it: see "grapevine migrate status"`),
    ];
  }
  const missing = phase === 'final' ? [] : consul.missingRights;
  return [
    ...sessionFindings(facts, holders),
    ...(phase === 'final'
      ? []
      : [
          note(
            `${nodeNameText(facts.node)}. ${otherNameText}. With -keep-node the host keeps its name and its locks`,
          ),
        ]),
    ...missing.map((rule) =>
      loses(`Consul's clients would lose this host's services: the migration token lacks ${rule}`),
    ),
    ...(phase === 'final'
      ? [note("the catalog is final, so Consul's clients will no longer see this host")]
      : []),
  ];
}

const labelBytesMax = 63;

/** Consul fails the whole SRV response of a service if the name of one of its nodes does not fit into DNS. */
export function nameFindings(facts: HostFacts | undefined): readonly Finding[] {
  if (facts === undefined || facts.phase === 'final') return [];
  const [label = ''] = facts.node.split('.');
  const [bytes, bytesMax] = [Buffer.byteLength(label), labelBytesMax - gatewayNodePrefix.length];
  // A name that is no label already is no worse afterwards.
  if (bytes <= bytesMax || bytes > labelBytesMax) return [];
  const text =
    `Consul would know this host as ${quoted(gatewayNodePrefix + facts.node)}, which exceeds the ${labelBytesMax} characters of a DNS ` +
    `label, so SRV queries at Consul fail for all instances of its services: add -keep-node, or give the host a node_name of at most ${bytesMax} characters`;
  const isShownAlready = Object.keys(facts.consul?.checks ?? {}).length > 0;
  return [isShownAlready ? note(text) : loses(text)];
}

/** A session in `/v1/grapevine/locks`. The last two fields are there only while Consul has the sessions. */
export interface Holder {
  readonly Name: string;
  readonly Node: string;
  readonly Keys: readonly string[];
  readonly KeysComplete?: boolean;
  readonly KeyCount?: number;
}

/** Every session on the host ends with Consul's agent. */
export function sessionFindings({ consul }: HostFacts, holders: readonly Holder[]): readonly Finding[] {
  const remedy = 'add -keep-node, which keeps it, or make a switchover first';
  return endingSessions(consul?.sessions ?? [], holders, "Consul's agent", remedy);
}

/**
 * The same for an undo. `facts`: undefined if the gateways do not tell, or migrate nothing. `handsOver`: Consul's agent takes the
 * placeholder's membership, so Consul sees only a restart.
 */
export function lightSessionFindings(
  facts: HostFacts | undefined,
  holders: readonly Holder[],
  handsOver = false,
): readonly Finding[] {
  const probed = handsOver ? facts?.consul?.keeping.probedSessions : undefined;
  if (probed !== undefined) {
    const remedy =
      "it depends on a check that is critical whenever Consul's agent starts. Make a switchover, and then undo the swap";
    return endingSessions(probed, holders, 'the light agent', remedy);
  }
  const atConsul = facts?.consul?.lightSessions;
  const names = [...(atConsul ?? []), ...holders.map(({ Name }) => Name)];
  if (atConsul === undefined && names.length === 0)
    return [
      note('the gateways do not tell whether this host holds locks. The undo releases any that it holds'),
    ];
  return endingSessions(names, holders, 'the light agent', 'make a switchover, and then undo the swap');
}

/** The end of a session is a loss only if the session holds a lock, or may hold one. */
function endingSessions(
  names: readonly string[],
  holders: readonly Holder[],
  agent: string,
  remedy: string,
): readonly Finding[] {
  return [...new Set(names)].map((name) => {
    const ends = `session ${quoted(name)} ends with ${agent}`;
    const named = holders.filter(({ Name }) => Name === name);
    if (named.some(({ KeyCount = 0, Keys }) => KeyCount + Keys.length > 0)) {
      const keys =
        named.flatMap(({ Keys }) => Keys.map(quoted)).join(', ') || 'a key that the token may not read';
      return loses(`${ends}, and its lock on ${keys} is released: ${remedy}`);
    }
    return named.length > 0 &&
      named.every(({ KeysComplete, KeyCount }) => KeysComplete === true && KeyCount === 0)
      ? note(`${ends}. It holds no lock, and its client must create a new session`)
      : loses(
          `${ends}, and may hold a lock. To find out, the command needs a token with session:read on this node, and all keys ` +
            'must be in phase mirror or later',
        );
  });
}

/** Whether these findings stop a swap. */
export function stops(findings: readonly Finding[], isForced: boolean): boolean {
  return findings.some(({ level }) => level === 'blocks' || (level === 'loses' && !isForced));
}
