import { setTimeout as delay } from 'node:timers/promises';
import { shellWord } from '../../compat/text/format.ts';
import { followsConsul, type SwapState } from '../../migration/ports/swapped-server.ts';
import { consulFilesMax, findConsulProcess } from '../../migration/swap/consul-process.ts';
import { blocks, note, type Finding } from '../../migration/swap/findings.ts';
import { isListening } from '../../migration/swap/running-agent.ts';
import { connectionFindings } from '../../migration/swap/server/access-findings.ts';
import type { Api } from '../../compat/client/api.ts';
import { idleMs, type ConsulPorts } from '../../migration/swap/server/client-ports.ts';
import {
  hasFailed,
  hasUnits,
  inspectUnits,
  restartConsul,
} from '../../migration/swap/server/consul-units.ts';
import { hasSlowElections, quickMultiplier, restartsAsLeader } from '../../migration/swap/server/election.ts';
import {
  fleetProblem,
  quorumProblem,
  readStatus,
  otherMoveProblem,
  undoFindings,
} from '../../migration/swap/server/fleet-findings.ts';
import { apiOf, inspectServer, restartFindings } from '../../migration/swap/server/inspect-server.ts';
import { rememberHosts } from '../../migration/swap/server/remembered-hosts.ts';
import { behindHcl, urlOf, type ServerFiles } from '../../migration/swap/server/server-files.ts';
import { nodeSessions, sessionText, type NodeSession } from '../../migration/swap/server/sessions-at-risk.ts';
import { liveMembers } from '../../migration/swap/server/site.ts';
import { SwapRecord } from '../../migration/swap/server/swap-record.ts';
import { wanFindings } from '../../migration/swap/server/wan-findings.ts';
import { reconnectText } from '../../migration/swap/swap-order.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';
import { done, passes, refusal, refusedCode, say } from './findings-text.ts';
import { leaderFindings, prepareLeader } from './leadership.ts';
import { debugConfig } from '../../compat/agent/debug-config.ts';
import { nodeIdOf } from '../../migration/swap/inspect.ts';
import { gatewayFacts } from '../gateway/gateway-facts.ts';
import { packageVersion } from '../package-version.ts';

export interface MoveOptions {
  readonly dryRun?: boolean;
  readonly force?: boolean;
  readonly undo?: boolean;
  readonly timeoutMs: number;
  /** Provided by a container's supervisor. It resolves when the gateway has the ports. */
  readonly restartBehind?: (electionHcl: string) => Promise<void>;
}

/** The `DebugConfig` that Consul's files give. */
export function settingsOf({ consul }: ServerFiles): object {
  return debugConfig(
    consul,
    gatewayFacts(() => consul, nodeIdOf(consul), packageVersion()),
  );
}

/** How long the command waits for the gateways to join, and for the server before this one to be healthy. */
const settleMsMax = 30_000;
/** Autopilot asks the servers every 2 s, and waits 1 s for them. For so long it can show a server's health from before a restart. */
export const autopilotLagMs = 3000;

/**
 * `swap -take-ports`, and `swap -undo` on a server. It records the move and has Consul restarted; the gateway does the rest
 * (migration/swap/server/client-ports.ts). It can be repeated after a crash at any point. Returns the exit code.
 */
export async function movePorts(files: ServerFiles, settings: object, options: MoveOptions): Promise<number> {
  const { undo = false, force = false } = options;
  const record = new SwapRecord(files.gateway);
  const before = record.read();
  if (before === undefined || (undo && before === 'joined')) {
    if (!undo)
      return refusal(
        'no gateway has joined on this server: run "sudo systemctl start grapevine-agent" on every server first',
      );
    // The gateway may have completed an undo whose restart was made by hand.
    const code = options.dryRun === true ? 0 : await nameEndedSessions(files, 'front');
    done('Consul has the client ports of this server: there is nothing to undo.');
    return code;
  }
  if (!followsConsul(before))
    return undo
      ? refusal("the migration is finished, and Consul's data is outdated")
      : afterFinish(files, options);

  const consulPorts = await findConsul(files);
  const goal = undo ? 'front' : 'behind';
  // A Consul that is down, or has moved already, is not ended.
  const consul = consulPorts === undefined || consulPorts === goal ? undefined : apiOf(files, consulPorts);
  if (consulPorts === undefined && before === 'joined')
    return refusal(`Consul does not listen at ${urlOf(files.front)}: start it first`);
  if (!passes(await inspectMove(files, settings, consul, options), force)) return refusedCode;
  if (options.dryRun === true) return done(`The ports of ${files.gateway.nodeName} can be moved.`);

  const quick = await quickElectionHcl(files, consulPorts);
  const flag = behindFlag(files, quick);
  if (consul !== undefined && files.gateway.bootstrap) {
    const hosts = (await liveMembers(consul)).filter(({ role }) => role === 'node');
    if (!passes(rememberHosts(files.consul, hosts), force)) return refusedCode;
  }
  const sessions = consul === undefined ? [] : await nodeSessions(files.consul, consul);
  if (undo || before !== 'swapped' || consulPorts === 'front')
    record.write(undo ? 'to-consul' : 'to-gateway');
  if (consul !== undefined) {
    // Autopilot may only now show an earlier restart. Another server's move is not waited for, because it would wait for this one.
    await lasting(() => quorumProblem(consul), Math.min(options.timeoutMs, settleMsMax));
    const findProblem = async (): Promise<string | undefined> =>
      (await gatewaysProblem(files, undo)) ?? quorumProblem(consul);
    let problem = await findProblem();
    // A container's move may follow another one at once, which autopilot does not show yet.
    if (problem === undefined && options.restartBehind !== undefined && !files.gateway.bootstrap)
      problem = await delay(autopilotLagMs).then(findProblem);
    const findings =
      problem === undefined
        ? await prepareLeader(files, undo ? 'behind' : 'front', findProblem)
        : [blocks(problem)];
    if (!passes(findings, force)) {
      record.write(before);
      return refusedCode;
    }
    record.sessions = sessions.map(sessionText);
    await delay(2 * idleMs);
  }
  if (options.restartBehind !== undefined) {
    await options.restartBehind(quick);
    return nameEndedSessions(files, goal);
  }
  if (hasUnits()) await restartConsul(goal, undo ? quick : flag);
  else if (consulPorts !== goal) return done(byHandText(files, flag, undo));
  const returns = !undo && hasUnits() && (consulPorts === 'front' || before !== 'swapped');
  let code = 0;
  await untilMoved(files, goal, options.timeoutMs, returns).finally(async () => {
    code = await nameEndedSessions(files, await findConsul(files));
  });
  done(
    undo
      ? undoneText
      : `${files.gateway.nodeName} is swapped. Consul listens behind the gateway, at ${urlOf(files.behind)}.`,
  );
  return code;
}

/** The move is made, and sessions have ended or may have. Automation must not go on to the next server by itself. */
const lossCode = 4;

/**
 * Compares with the sessions from before Consul's restart, and returns the exit code. If Consul does not tell, a repetition of the
 * command asks again.
 */
async function nameEndedSessions(files: ServerFiles, consulPorts: ConsulPorts | undefined): Promise<number> {
  const record = new SwapRecord(files.gateway);
  const before = record.sessions;
  if (before.length === 0) return 0;
  let now: readonly NodeSession[] | undefined;
  if (consulPorts !== undefined)
    await lasting(async () => {
      now = await nodeSessions(files.consul, apiOf(files, consulPorts)).catch(() => undefined);
      return now === undefined ? 'Consul does not list its sessions yet' : undefined;
    }, settleMsMax);
  const alive = new Set(now?.map(sessionText));
  const ended = before.filter((each) => !alive.has(each)).join(', ');
  if (now !== undefined) record.sessions = [];
  const text =
    now === undefined
      ? `Consul does not tell whether these sessions have outlasted its restart: ${ended}`
      : `these sessions have ended during Consul's restart, and their locks were released: ${ended}. Check their programs before you go on`;
  if (ended === '') return 0;
  passes([note(text)], false);
  return lossCode;
}

const undoneText =
  'Consul has the client ports again. The gateway stays in its group, and "sudo grapevine swap -take-ports" swaps this server again.\n' +
  'To end the migration, undo all servers, and then run "sudo systemctl disable --now grapevine-agent" on each.';

/** A server that `finish` has left out may still send its clients to Consul. Nothing depends on that Consul's quorum any more. */
async function afterFinish(files: ServerFiles, { dryRun = false }: MoveOptions): Promise<number> {
  if ((await findConsul(files)) !== 'front') return done('This server is swapped already.');
  if (!hasUnits())
    return refusal(
      'the migration is finished, and Consul still serves outdated data here: end it, and the gateway takes the ports',
    );
  if (!passes((await inspectUnits()).findings, false)) return refusedCode;
  if (dryRun) return done(`The ports of ${files.gateway.nodeName} can be moved.`);
  await restartConsul('behind', behindFlag(files, await quickElectionHcl(files, undefined)));
  return done(
    'The gateway takes the ports. Run "grapevine migrate finish" again: it says when to turn Consul off.',
  );
}

/** Undefined: Consul is down. Whatever listens in front and is not known to be the gateway counts as Consul. */
async function findConsul(files: ServerFiles): Promise<ConsulPorts | undefined> {
  // Only a gateway has this endpoint.
  const status = (await apiOf(files, 'front', '').statusOf('/v1/grapevine/ready')) ?? 0;
  if (status !== 404 && (await isListening(files.behind))) return 'behind';
  return ![200, 503].includes(status) && (await isListening(files.front)) ? 'front' : undefined;
}

/** `consul`: undefined if it need not be ended. */
async function inspectMove(
  files: ServerFiles,
  settings: object,
  consul: Api | undefined,
  { undo = false, timeoutMs }: MoveOptions,
): Promise<readonly Finding[]> {
  const units = hasUnits() ? await inspectUnits() : { findings: [], bound: [] };
  const ofDirection = undo
    ? undoFindings(await readStatus(apiOf(files, 'gateway')).catch(() => undefined), files.gateway.nodeName)
    : connectionFindings(files, consulFilesMax(files.consul));
  if (consul === undefined) return [...units.findings, ...ofDirection];
  const problem = await lasting(
    async () => (await gatewaysProblem(files, undo)) ?? quorumProblem(consul),
    Math.min(timeoutMs, settleMsMax),
  );
  // That check asks the gateway and Consul, so both must be healthy.
  const isFederated = !undo && problem === undefined && files.gateway.join.retryJoinWan.length > 0;
  return [
    ...units.findings,
    ...ofDirection,
    ...(undo ? [] : (await inspectServer(files, settings)).findings),
    ...(problem === undefined ? [] : [blocks(problem)]),
    ...(await restartFindings(files, consul, units.bound)),
    ...(await leaderFindings(files, undo ? 'behind' : 'front')),
    ...(isFederated ? await wanFindings(consul, apiOf(files, 'gateway'), files.consul.datacenter) : []),
    note(reconnectText),
  ];
}

/** Why the gateways allow no restart of this server's Consul now. An undo must work without them. */
function gatewaysProblem(files: ServerFiles, isUndo: boolean): Promise<string | undefined> {
  const gateway = apiOf(files, 'gateway');
  return isUndo
    ? readStatus(gateway).then(
        (status) => otherMoveProblem(status, files.gateway.nodeName),
        () => undefined,
      )
    : fleetProblem(files, gateway);
}

/** Resolves when Consul is a healthy voter at its new place. `returns`: if it does not start, it gets its ports back. */
async function untilMoved(
  files: ServerFiles,
  goal: ConsulPorts,
  timeoutMs: number,
  returns: boolean,
): Promise<void> {
  const record = new SwapRecord(files.gateway);
  const unit = goal === 'behind' ? 'grapevine-consul' : 'consul';
  if (!(await startsAt(files, goal, timeoutMs))) {
    const outcome = returns ? `. ${await returnPorts(files, timeoutMs)}` : '';
    throw new StartupError(`Consul did not start, and "journalctl -u ${unit}" says why${outcome}`);
  }
  // The gateway may be down.
  if (goal === 'front') record.write('joined');
  await delay(autopilotLagMs);
  const settled: SwapState = goal === 'front' ? 'joined' : 'swapped';
  const problem = await lasting(
    async () =>
      record.read() === settled ? quorumProblem(apiOf(files, goal)) : 'the gateway has not opened the ports',
    timeoutMs,
  );
  if (problem !== undefined)
    throw new StartupError(
      `${problem}: see "journalctl -u ${unit} -u grapevine-agent", and repeat this command`,
    );
}

/** A failed start behind the gateway ends the wait: in a few seconds, the other servers would end this machine's sessions. */
async function startsAt(files: ServerFiles, consulPorts: ConsulPorts, timeoutMs: number): Promise<boolean> {
  const listens = async (): Promise<boolean> => (await findConsul(files)) === consulPorts;
  await lasting(async () => {
    const isOver = (await listens()) || (consulPorts === 'behind' && (await hasFailed('grapevine-consul')));
    return isOver ? undefined : 'Consul does not listen yet';
  }, timeoutMs);
  return listens();
}

/** Returns the outcome as a sentence. */
async function returnPorts(files: ServerFiles, timeoutMs: number): Promise<string> {
  const record = new SwapRecord(files.gateway);
  record.write('to-consul');
  await restartConsul('front', '');
  if (!(await startsAt(files, 'front', timeoutMs)))
    return 'It does not start with its own unit either: see "journalctl -u consul"';
  record.write('joined');
  return 'The swap was undone';
}

/** A short timeout makes a busy Consul elect more often, so only one whose leader cannot hand over gets it. */
async function quickElectionHcl(files: ServerFiles, consulPorts: ConsulPorts | undefined): Promise<string> {
  const isTooSlow =
    hasSlowElections(files.consul) && (await restartsAsLeader(files, apiOf(files, consulPorts ?? 'behind')));
  return isTooSlow ? `performance { raft_multiplier = ${quickMultiplier} }` : '';
}

function behindFlag(files: ServerFiles, moreHcl: string): string {
  return `${behindHcl(files, consulFilesMax(files.consul))} ${moreHcl}`.trimEnd();
}

function byHandText(files: ServerFiles, flag: string, isUndo: boolean): string {
  const found = findConsulProcess(files.consul);
  return [
    `The gateway is ready. Change the command that starts Consul, so that it ${isUndo ? 'no longer ends' : 'ends'} with this flag:`,
    `  ${shellWord(`-hcl=${flag}`)}`,
    'Then end Consul by this signal, with which it stays a voter, and start it again at once:',
    `  kill -KILL ${found.ok ? found.value.pid : 'PID'}`,
    'Run this command again afterwards. It waits until this server is healthy.',
  ].join('\n');
}

/** Returns the problem if there still is one after that time. Each that lasts for some seconds is printed. */
async function lasting(look: () => Promise<string | undefined>, waitMs: number): Promise<string | undefined> {
  const startMs = performance.now();
  for (let said = ''; ; await delay(idleMs)) {
    const problem = await look();
    if (problem === undefined || performance.now() - startMs > waitMs) return problem;
    if (problem !== said && performance.now() - startMs > 3000) say(`Waiting: ${(said = problem)}`);
  }
}
