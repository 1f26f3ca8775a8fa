import { routeTable } from '../../../../compat/routes/table.ts';
import { Router } from '../../../../compat/http/router.ts';
import { serveLocally } from '../../../../compat/routes/serve-locally.ts';
import { must } from '../../../../src/kernel/assert.ts';
import { Kind } from '../../../../src/state/kinds.ts';
import type { ZoneValue } from '../../../../src/state/values.ts';
import { externalNodes, zoneOfKey } from '../../../../src/state/zones/zones.ts';
import { isLive } from '../../../../src/swim/member.ts';
import { kvOp, put } from '../../../node/machine.ts';
import { apiRequest } from '../../../support/state.ts';
import { readReplica } from '../clients.ts';
import type { SimGateway } from '../gateway.ts';
import type { Host } from '../network.ts';
import { contextOf } from '../sim-http.ts';
import type { Stage } from './stage.ts';

// An operator takes the zones of an owner that seems lost, and that owner returns.

/** A starting gateway waits five seconds for a live peer that has not replied. */
const waitsMs = 4500;

interface Parties {
  /** The gateway, or the servers of the group. */
  readonly old: readonly SimGateway[];
  readonly heir: SimGateway;
  /** The owner's zones, as the heir knows them. */
  readonly prefixes: readonly string[];
}

/** The owner is cut off, and goes on with transactions over all its zones. Each must show as a whole or not at all. */
export async function splitTransaction(stage: Stage): Promise<void> {
  const { fleet, rng } = stage;
  const parties = partiesOf(stage);
  if (parties === undefined) return;
  const { old, prefixes } = parties;
  const isOld = (host: Host): boolean => old.some((each) => each === host);
  const heal = fleet.network.cut((a, b) => isOld(a) !== isOld(b));
  const written: (readonly string[])[] = [];
  // The fault `takeover` does not ask the route, which would refuse it. A restored disk loses a zone's writes.
  const isExcused = (): boolean => fleet.excuses.maySplit || fleet.excuses.restored.size > 0;
  fleet.observer.inspectAlso((gateway) => {
    for (const keys of gateway.process.port.isComplete && !isExcused() ? written : []) {
      const shown = keys.filter((key) => readReplica(gateway, key).value !== null);
      if (shown.includes(must(keys[0])) ? shown.length < keys.length : shown.length > 0)
        stage.problem(`${gateway.name}: half a transaction: only ${shown.join()} of ${keys.join()}`);
    }
  });
  for (let n = rng.between(1, 4); n > 0; n--) {
    const keys = rng.shuffled(prefixes.map((prefix) => `${prefix}whole/${n}`));
    written.push(keys);
    await stage.command(rng.pick(old), { kind: 'txn', ops: keys.map((key) => kvOp('set', key, 'whole')) });
  }
  await takeOver(stage, parties);
  await stage.sleep(rng.exponential(2000));
  heal();
}

/** The owner is down during the takeover. When it starts, it must take no write in a zone that a live peer has taken. */
export async function returningOwner(stage: Stage): Promise<void> {
  const { fleet, rng } = stage;
  const parties = partiesOf(stage);
  if (parties === undefined) return;
  const { old, heir, prefixes } = parties;
  for (const each of old) each.crash('lost');
  const runs = old.map(({ run }) => run);
  const { run } = heir;
  await stage.sleep(rng.exponential(1000));
  const isTaken = await takeOver(stage, parties);
  const taken = heir.machine?.replica.zones.filter(({ cause }) => cause === 'taken-over') ?? [];
  await stage.sleep(rng.range(0, 10_000));
  // Another fault may have started a server before the takeover.
  const isJudged = isTaken && old.every((each, at) => each.run === runs[at]);
  for (const each of old) fleet.restart(each);
  // The link to the heir's region comes up late.
  const isFar = (a: Host, b: Host): boolean => a.region !== b.region;
  if (rng.chance(0.5)) fleet.queue.after(rng.range(0, 3000), fleet.network.cut(isFar));
  const dueMs = fleet.nowMs + waitsMs;
  const isHeard = stage.always(
    () =>
      heir.run === run &&
      old.every(({ machine }) => isLive(machine?.swim.memberById(heir.nodeId) ?? { state: 'left' })),
  );
  const write = async (gateway: SimGateway, key: string): Promise<void> => {
    const outcome = await stage.command(gateway, put(key, 'late'));
    if (outcome?.kind !== 'kv' || !isJudged || !isHeard() || fleet.nowMs > dueMs) return;
    stage.count('write after a return');
    const [term, takenTerm] = [gateway.store.get(Kind.kv, key)?.term, zoneOfKey(taken, key)?.term];
    if (prefixes.includes(zoneOfKey(taken, key)?.prefix ?? '-') && (term ?? 0) < (takenTerm ?? 0))
      stage.problem(`${gateway.name} started after a takeover by ${heir.name}, and still took ${key} itself`);
  };
  await Promise.all(
    old.flatMap((gateway) => prefixes.map((prefix) => write(gateway, `${prefix}late/${gateway.name}`))),
  );
}

function partiesOf(stage: Stage): Parties | undefined {
  const { fleet, rng } = stage;
  const heirs = fleet.up.filter(({ process }) => process.port.isComplete);
  const choices = heirs.flatMap((heir) => {
    const zones = heir.process.machine.replica.zones.filter(({ prefix }) => prefix !== externalNodes);
    const isOfOther = ({ ownerId }: ZoneValue): boolean => !stage.serversOf(ownerId).includes(heir);
    return zones.filter(isOfOther).map(({ ownerId }) => ({
      old: stage.serversOf(ownerId),
      heir,
      prefixes: zones.filter((zone) => zone.ownerId === ownerId).map(({ prefix }) => prefix),
    }));
  });
  return choices.length === 0 || !fleet.group.isFormed ? undefined : rng.pick(choices);
}

/** The operator may name one zone first. If that is refused, all zones are taken, as the refusal advises. */
async function takeOver(stage: Stage, { heir, prefixes }: Parties): Promise<boolean> {
  const { fleet, rng } = stage;
  const path = '/v1/grapevine/zones/takeover';
  const Prefix = rng.pick(prefixes);
  const ask = (All: boolean): Promise<number | undefined> =>
    stage.response((done) =>
      heir.whenAwake(async () => {
        const { port, machine } = heir.process;
        fleet.excuseTakeover(machine.replica.zones, Prefix, true);
        const request = apiRequest('PUT', path, JSON.stringify({ Prefix, Reason: 'lost', All }));
        const { route, rest } = must(new Router(routeTable).match(path));
        const context = { ...contextOf({ gateway: heir, run: heir.run, rng }), agent: { fleet: port } };
        const result = serveLocally({ request: { ...request, rest }, route, context: context as never });
        const reply = result.kind === 'deferred' ? await result.reply : result;
        done(reply.kind === 'reply' ? reply.status : 0);
      }),
    );
  const first = await ask(rng.chance(0.5));
  const status = first === 409 ? await ask(true) : first;
  if (status === 200) stage.count('zones taken');
  return status === 200;
}
