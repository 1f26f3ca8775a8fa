import { SessionRenewals } from '../../../../compat/fleet/session-renewals.ts';
import { LockHolder, type HolderKind, type HolderPlace } from '../../../support/lock-holders.ts';
import type { SimGateway } from '../gateway.ts';
import { contextOf, simHttp } from '../sim-http.ts';
import type { Stage } from './stage.ts';

const key = 'mute/leader';
const kinds: readonly HolderKind[] = ['vault', 'go', 'consul-lock', 'default-mode', 'without-ttl'];
/** For the detection of a failure, and the default lock-delay. */
const successorMsMax = 40_000;

/** A server of the group still receives, but cannot send. A lock's holder there must give up before it has a successor, as at Consul. */
export async function muteServer(stage: Stage): Promise<void> {
  const { fleet, rng } = stage;
  const [mute, other] = rng.shuffled(fleet.up.filter((each) => fleet.group.isServer(each)));
  if (mute === undefined || other === undefined || !fleet.leases.isOn) return;
  const { run } = mute;
  const kind = rng.pick(kinds);
  const holder = new LockHolder(placeAt(stage, mute), kind, key);
  if (!(await stage.until(() => holder.sinceMs < Infinity, 3000)) || !other.isUp) return holder.stop();
  const rival = new LockHolder(placeAt(stage, other), kind, key);
  // This cut outlasts the run, which is shorter than a lock-delay.
  await stage.until(() => stage.isEnding, 60_000);
  const isJudged = stage.always(() => mute.run === run && stage.isCalm(1) && !fleet.hasSlowDisk(mute));
  const heal = fleet.network.cut((from, to) => from === mute && to !== mute);
  const isHeld = holder.untilMs === Infinity && rival.sinceMs === Infinity;
  if (isHeld) await stage.until(() => rival.sinceMs < Infinity || !isJudged(), successorMsMax);
  if (isHeld && rival.sinceMs < Infinity && isJudged() && !fleet.excuses.covers(key)) {
    stage.count('successor of a mute holder');
    if (holder.untilMs > rival.sinceMs)
      stage.problem(
        `${mute.name} cannot send, and its holder (${kind}) has not given up before the successor`,
      );
  }
  for (const each of [holder, rival]) each.stop();
  heal();
}

/** The client of a gateway's present process. */
function placeAt(stage: Stage, gateway: SimGateway): HolderPlace {
  const { fleet, rng } = stage;
  const life = { gateway, run: gateway.run, rng: rng.split(gateway.name) };
  const sessions = new SessionRenewals(gateway.process, gateway.store);
  const context = { ...contextOf(life), sessions, sessionSearch: sessions };
  const http = simHttp(life, {
    context,
    onDefect: (error) => stage.problem(`a route threw ${String(error)}`),
  });
  const ask: HolderPlace['ask'] = async (method, path, body) => {
    const { status, headers, text } = await new Promise<Awaited<ReturnType<typeof http>>>((resolve) =>
      gateway.whenAwake(() => gateway.run === life.run && resolve(http(method, path, body))),
    );
    if (status !== 200 && path.endsWith('/create'))
      return stage.sleep(1000).then(() => ask(method, path, body));
    return { status, text, index: new Headers(headers).get('x-consul-index') ?? '0' };
  };
  return { ask, nowMs: () => fleet.nowMs, sleep: (ms) => stage.sleep(ms) };
}
