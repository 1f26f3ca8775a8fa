import { duration, plural } from '../../compat/text/format.ts';
import { phases } from '../../src/state/migration/phases.ts';
import { judgeLostLocks, withOversized } from '../locks/lost-locks.ts';
import { judgeUnmovedHolders } from '../locks/unmoved-holders.ts';
import type { GateFinding } from '../gate.ts';
import type { GateFacts } from './facts.ts';
import { judgeServers } from './left-behind.ts';
import { unknownCause } from '../ports/problem.ts';
import { lagAdvice } from '../terminal/lag-cause.ts';

// The judges of table.ts that have no file of their own. They are pure.

const directWritesShown = 20;

const green = (detail: string): GateFinding => ({ state: 'green', detail });
const red = (detail: string): GateFinding => ({ state: 'red', detail });
/** For a failed request to Consul. `migrate run` waits long enough for an election of Consul's leader, and then stops. */
const redForNow = (detail: string): GateFinding => ({ ...red(detail), waitMs: 15_000 });
const unknown = (detail: string): GateFinding => ({ state: 'unknown', detail });

export function gatewaysGate({ gateways, step, of, from, to }: GateFacts): GateFinding {
  const alive = gateways.filter((one) => one.without && one.alive).map(({ name }) => name);
  // The catalog has no term key by which Consul could refuse a gateway that misses the step.
  if (of === 'catalog' && to !== 'final' && phases.indexOf(to) > phases.indexOf(from) && alive.length > 0) {
    return red(
      `${alive.join(', ')} is alive, and registrations there would reach only one side: repeat the command without -without, or stop that gateway first`,
    );
  }
  const missing = gateways
    .filter(({ without }) => !without)
    .map((one) => {
      if (!one.alive) return `${one.name} is not reachable`;
      if (one.step === undefined)
        return `${one.name} does not respond${one.problem === undefined ? '' : ` (${one.problem})`}`;
      if (one.step < step) return `${one.name} is still at step ${one.step}`;
      return one.older > 0
        ? `${one.name} still serves ${plural(one.older, 'request')} of an older step`
        : undefined;
    })
    .filter((each) => each !== undefined);
  if (missing.length > 0) {
    return red(
      `${missing.join('; ')}: start it again, or remove it with "force-leave", or leave it out with -without and a reason`,
    );
  }
  const left = gateways.filter(({ without }) => without).map((one) => one.name);
  const all = gateways.length - left.length;
  return green(
    `all ${all} have applied the last step${left.length === 0 ? '' : `, without ${left.join(', ')}`}`,
  );
}

export function sourceGate({ sourceProblem }: GateFacts): GateFinding {
  return sourceProblem === undefined ? green('Consul responds') : redForNow(sourceProblem);
}

/** A step must not open what Consul denies. */
export function accessGate({ access }: GateFacts): GateFinding {
  if (access?.acl === 'off') return green('Consul has no ACLs');
  if (access === undefined) return unknown("Consul's ACLs are not known");
  if (!access.policiesReadable) {
    return red(
      "the migration token lacks acl:read at Consul, so the gateways cannot look up clients' permissions",
    );
  }
  return green("the gateways enforce Consul's ACLs");
}

export function mirrorGate({ progress, prefix }: GateFacts): GateFinding {
  if (progress === undefined) return unknown('no gateway replicates it yet');
  if (progress.problem !== undefined)
    return { ...red(progress.problem), cause: progress.cause ?? unknownCause };
  if (progress.backfilled && progress.items === 0 && prefix !== '') {
    return {
      ...green(`0 keys below ${JSON.stringify(prefix)} at Consul: check the spelling of the prefix`),
      warns: true,
    };
  }
  const entries = plural(progress.items, 'entry', 'entries');
  return progress.backfilled
    ? green(`the initial copy is complete, with ${entries}`)
    : red(
        `the initial copy has ${entries} so far${progress.parts ? `, in ${progress.parts.read} of ${progress.parts.all} parts` : ''}`,
      );
}

export function lagGate({ progress, lagMsMax }: GateFacts): GateFinding {
  if (progress === undefined || progress.lagMs === Infinity)
    return unknown('the lag of replication is not known yet');
  const text = `replication is ${Math.round(progress.lagMs)} ms behind Consul, and ${duration(lagMsMax)} is allowed`;
  if (progress.lagMs <= lagMsMax) return green(text);
  const cause = lagAdvice(progress.lagCause);
  // What a full core delays also looks like a slow Consul, and like the bound on requests.
  const others = progress.lagCause === 'core' ? [] : progress.throttledBy;
  return red([text, ...(cause === undefined ? [] : [cause]), ...others].join('; '));
}

export function breakerGate({ progress }: GateFacts): GateFinding {
  return progress?.breaker === undefined
    ? green('no mass deletion waits for your answer')
    : { ...red(progress.breaker), cause: { kind: 'deletions' } };
}

export function pausedGate({ paused }: GateFacts): GateFinding {
  return paused === undefined
    ? green('replication runs')
    : red(`replication is paused (${paused}); run "grapevine migrate resume"`);
}

export function repairGate({ repairs }: GateFacts): GateFinding {
  if (repairs.keys === 0) return green('no key waits for repair');
  return red(
    `${plural(repairs.keys, 'key waits', 'keys wait')} for repair, for up to ${duration(repairs.oldestMs)}`,
  );
}

export function indexGate({ indexes }: GateFacts): GateFinding {
  const { source, lowestAtGateways } = indexes;
  if (source === 0) return unknown("Consul's index is not known");
  const text = `Consul's index is ${source}, and the lowest of a gateway is ${lowestAtGateways}`;
  return lowestAtGateways > source
    ? green(text)
    : red(`${text}: clients that wait would see indexes fall, and start over`);
}

export function permissionsGate({ missingRights }: GateFacts): GateFinding {
  if (missingRights === undefined) return unknown('Consul does not say what the migration token may do');
  if (missingRights.length === 0)
    return green('the migration token may write all that reverse replication writes');
  return red(`reverse replication would fail: give the migration token ${missingRights.join(' and ')}`);
}

export function rehearsalGate({ rehearsal }: GateFacts): GateFinding {
  const byRun = '`grapevine migrate run` rehearses before the cutover';
  if (rehearsal === undefined) return { ...red(`no rollback was rehearsed; ${byRun}`), isWaiting: true };
  const at = new Date(rehearsal.atMs).toISOString();
  if (!rehearsal.ok) return red(`the rehearsal at ${at} failed; run "grapevine migrate rehearse" to see why`);
  return rehearsal.current
    ? green(`a rollback was rehearsed at ${at}`)
    : { ...red(`the rehearsal at ${at} was before the last cutover or rollback; ${byRun}`), isWaiting: true };
}

export function rollbackGate({ reverse }: GateFacts): GateFinding {
  if (reverse === undefined) return unknown('reverse replication is not running');
  if (reverse.lost) return red('too many keys wait for reverse replication');
  if (reverse.problem !== undefined)
    return { ...redForNow(reverse.problem), cause: reverse.cause ?? unknownCause };
  return green(`${plural(reverse.pending, 'key waits', 'keys wait')} for reverse replication`);
}

export function serversGate({ leftBehind, consulClients }: GateFacts): GateFinding {
  if (consulClients?.state === 'red') return consulClients;
  const servers = judgeServers(leftBehind);
  // Swapped servers listen only on loopback.
  return consulClients === undefined || servers.warns !== true
    ? servers
    : { ...servers, detail: `${consulClients.detail}. ${servers.detail}` };
}

/** A job that runs once a night has been quiet for longer than the report's gate looks back. */
function earlierWritersGate(writes: NonNullable<GateFacts['directWrites']>): GateFinding {
  if (writes.length === 0) return green("no key was written directly at Consul in the report's window");
  // One key stands for its folder, so that a writer of many keys does not hide the others.
  const shown = [
    ...new Map(writes.map((write) => [write.key.replace(/\/[^/]*$/, '/'), write])).values(),
  ].slice(0, directWritesShown);
  const named = shown
    .map(({ key, atMs }) => `${JSON.stringify(key)} (${new Date(atMs).toISOString()})`)
    .join(', ');
  const detail =
    `${plural(writes.length, 'key was', 'keys were')} written directly at Consul in the report's window, such as ${named}. ` +
    'Make sure that those writers use a gateway now, also jobs that run rarely: the gateways will not apply their writes or honour their locks';
  return { ...green(detail), warns: true, keys: shown.map(({ key }) => key) };
}

export function bypassGate({ reverse, to, directWrites = [] }: GateFacts): GateFinding {
  if (to === 'cutover') return earlierWritersGate(directWrites);
  if (reverse === undefined || reverse.quarantined === 0)
    return green('no key was written directly at Consul since the cutover');
  return red(
    `${plural(reverse.quarantined, 'key was', 'keys were')} written directly at Consul: see "grapevine migrate contested"`,
  );
}

export function locksGate({ locked, holders, to }: GateFacts): GateFinding {
  const unmoved = locked.count === 0 && holders && judgeUnmovedHolders(holders);
  return withOversized(unmoved || judgeLostLocks(locked, to), locked);
}
