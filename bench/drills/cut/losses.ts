import { consulIsAtLeast } from '../../../test/support/real-consul.ts';
import type { Machine, Site } from '../../../test/site/site.ts';
import type { Failure } from '../clients/observations.ts';
import { spansIn, type Span } from './journal-spans.ts';

/** What the clients may lose in a step. No step may cost an acknowledged write or a lock. */
export interface Losses {
  /** Returns the failed requests that are not allowed. */
  requests?(failures: readonly Failure[], site: Site): Promise<readonly Failure[]>;
  /** Returns the moments in which Consul changed its leader. Its default reads may then be stale. */
  elections?(site: Site): Promise<readonly number[]>;
  /** Whether a look-up through dnsmasq may time out. */
  readonly lookUps?: boolean;
  /** Whether a watcher may see a healthy instance as critical. */
  readonly health?: boolean;
  /** Whether a `?cas=` with an index from before the step may get `false`. */
  readonly indexes?: boolean;
}

/** Allows the failures whose text matches. */
export function requestsWith(text: RegExp): Losses {
  return { requests: (failures) => Promise.resolve(failures.filter(({ why }) => !text.test(why))) };
}

const brokenConnection = /ECONNREFUSED|ECONNRESET|EPIPE|socket hang up|socket disconnected|cut off/;

/** Allows what meets the restart of an agent: of the host that a client runs on, or of the server that it is connected to. */
export const inRestarts: Losses = { requests: outsideRestarts };

/**
 * Also allows what Consul's own agents lose when one of its servers restarts: a request that this server had under way, and a write or
 * a consistent read while it hands over its leadership. The only server needs an election as well, and so does any Consul before 1.15.
 */
export const inRestartsOfConsul: Losses = {
  elections: ({ servers }) => electionsIn(servers),
  async requests(failures, site) {
    const hasElection = site.servers.length === 1 || !consulIsAtLeast('1.15');
    const [end, text] = hasElection
      ? ['New leader elected', /./]
      : [
          'Consul agent running',
          /\b50[03] .*(EOF|stream closed|broken pipe|connection reset by peer|node is not the leader)$|^DNS.*ESERVFAIL/,
        ];
    // A leader hands over before its unit starts.
    const begin = 'Starting grapevine-swap.service|new leader elected, stepping down';
    const restarts = (await Promise.all(site.servers.map((each) => spansIn(each, begin, end)))).flat();
    const others = (await outsideRestarts(failures, site)).filter(
      (failure) =>
        !(text.test(failure.why) && meets(failure, restarts)) &&
        !failure.why.endsWith('leadership transfer in progress') &&
        !isInLegacyMode(failure, restarts),
    );
    return others.filter((failure) => !isFirstOnDeadConnection(failure, others, restarts));
  },
};

export const legacyModeText = 'The ACL system is currently in legacy mode.';

/**
 * A server of Consul before 1.11 starts in its legacy mode of ACLs, and checks at doubling intervals whether it may leave it. So it
 * refuses writes of tokens for up to twice the time from its start to the election. consul-alone.test.ts shows that without a gateway.
 */
function isInLegacyMode(failure: Failure, restarts: readonly Span[]): boolean {
  const doubled = restarts.map(({ fromMs, toMs }) => ({ fromMs, toMs: 2 * toMs - fromMs }));
  return failure.why.endsWith(legacyModeText) && meets(failure, doubled);
}

/** The clients of a host write several times a second. */
const firstUseMsMax = 5000;

/**
 * Consul's agent keeps its connection to a server that has restarted until a request fails on it, and repeats no write. So each
 * restart can cost each of those agents one write, also when the server runs again.
 */
function isFirstOnDeadConnection(
  failure: Failure,
  all: readonly Failure[],
  restarts: readonly Span[],
): boolean {
  const alike = all.filter(
    ({ place, why }) =>
      place.name === failure.place.name && why === '500 rpc error making call: stream closed',
  );
  const isAfter = ({ fromMs, toMs }: Span): boolean =>
    failure.beganMs < toMs + firstUseMsMax && alike.find(({ endedMs }) => endedMs >= fromMs) === failure;
  return failure.place.kind === 'host' && restarts.some(isAfter);
}

/** Also allows what meets the restart of the only gateway. A host then refuses requests at once, as Consul's agent does without a server. */
export const inRestartOfOnlyGateway: Losses = {
  async requests(failures, site) {
    const spans = await Promise.all([
      ...site.servers.map((each) => spansIn(each, 'stopping: why=SIG', 'gateway is running')),
      ...site.hosts.map((each) => spansIn(each, 'The gateway is lost', 'Attached to a gateway')),
    ]);
    return (await outsideRestarts(failures, site)).filter((failure) => !meets(failure, spans.flat()));
  },
};

/** The moments in which one of these servers of Consul began to lead. */
export async function electionsIn(servers: readonly Machine[]): Promise<readonly number[]> {
  const spans = await Promise.all(
    servers.map((each) => spansIn(each, 'entering leader state', 'leadership acquired')),
  );
  return spans.flat().map(({ fromMs }) => fromMs);
}

async function outsideRestarts(failures: readonly Failure[], { hosts }: Site): Promise<readonly Failure[]> {
  const restarts = new Map<string, readonly Span[]>();
  for (const host of hosts)
    restarts.set(host.name, [
      ...(await spansIn(host, "replacing Consul's agent|stopping: why=SIG", 'light agent is running')),
      // After an undo, Consul's agent serves once it has reached a server.
      ...(await spansIn(host, 'release_host\\.$', 'Synced node info|light agent is running')),
    ]);
  return failures.filter((failure) =>
    failure.place.kind === 'server'
      ? !brokenConnection.test(failure.why)
      : !meets(failure, restarts.get(failure.place.name) ?? []),
  );
}

function meets({ beganMs, endedMs }: Failure, spans: readonly Span[]): boolean {
  return spans.some(({ fromMs, toMs }) => beganMs <= toMs && endedMs >= fromMs);
}
