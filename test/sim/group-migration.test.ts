import { expect, test } from '@jest/globals';
import { must } from '../../src/kernel/assert.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { SimGateway } from './lib/gateway.ts';
import { play, prefix, type Scene } from './lib/scene.ts';
import { gatewayKey } from '../../migration/consul/rules/gateway-keys.ts';

// A migration whose zones belong to a group of three, through failovers. The simulator's final checks judge each, too.

const key = `${prefix}reg/0`;

const leaderOf = ({ fleet }: Scene): SimGateway => must(fleet.group.leader);

/** Writes as a client does. */
function send({ fleet }: Scene, at: SimGateway, value: string, onStatus: (status: number) => void): void {
  const id = fleet.clients.registers.invoke(at.name, key, { kind: 'write', value }, fleet.nowMs);
  fleet.migration.process(at)?.request('PUT', `/v1/kv/${key}`, value, ({ status }) => {
    if (status === 200) fleet.clients.registers.complete(id, { applied: true }, fleet.nowMs);
    onStatus(status);
  });
}

/** Returns the status of a write, or 0 without an answer. */
async function put(scene: Scene, at: SimGateway, value: string): Promise<number> {
  let status = 0;
  send(scene, at, value, (answered) => (status = answered));
  await scene.pass(1000);
  return status;
}

/** Begins the next step, and calls `strike` with its coordinator when a stage begins. */
async function stepWith(
  scene: Scene,
  stage: string,
  strike: (leader: SimGateway) => void,
): Promise<SimGateway> {
  const { migration } = scene.fleet;
  const leader = leaderOf(scene);
  migration.onStage = (_, begun) => begun.stage === stage && strike(leader);
  migration.step(leader, prefix, () => {});
  await scene.pass(7000);
  migration.onStage = () => {};
  return leader;
}

async function restart({ fleet, pass }: Scene, gateway: SimGateway): Promise<void> {
  fleet.restart(gateway);
  await pass(3000);
}

test('the next leader sets back the term key of a cutover that died with its predecessor, and the cutover can be repeated', async () => {
  await play(async (scene) => {
    const { migration } = scene.fleet;
    await put(scene, leaderOf(scene), 'before');
    const term = migration.source.get(gatewayKey.term(prefix));
    const dead = await stepWith(scene, 'step', (leader) => {
      expect(migration.source.get(gatewayKey.term(prefix))).not.toBe(term);
      leader.crash('killed');
    });
    const leader = leaderOf(scene);
    expect([migration.phaseOf(leader, prefix), await put(scene, leader, 'after')]).toEqual([
      'local-reads',
      200,
    ]);
    await restart(scene, dead);
    await scene.cutOver();
  }, 3);
});

test('paused writes continue at every gateway once the next leader has reset the term key', async () => {
  await play(async (scene) => {
    const { fleet } = scene;
    const { migration } = fleet;
    await put(scene, leaderOf(scene), 'before');
    const responses: number[] = [];
    let soonAfterReset: number[] = [];
    const dead = await stepWith(scene, 'step', (leader) => {
      leader.crash('killed');
      for (const at of fleet.up) send(scene, at, at.name, (status) => responses.push(status));
      migration.source.onChange = (changed) => {
        if (changed === gatewayKey.term(prefix))
          fleet.queue.after(2500, () => (soonAfterReset = [...responses]));
      };
    });
    expect(soonAfterReset).toEqual(fleet.up.map(() => 200));
    await restart(scene, dead);
  }, 3);
});

test('a step in the open batch of a deposed leader is made by the next one, and the deposed one undoes nothing', async () => {
  await play(async (scene) => {
    const { migration, network } = scene.fleet;
    await put(scene, leaderOf(scene), 'before');
    const before = migration.source.get(gatewayKey.term(prefix));
    const terms = new Set<unknown>();
    let heal = (): void => {};
    await stepWith(scene, 'step', (leader) => {
      heal = network.cut((_, to) => to === leader);
      const look = (): unknown => terms.add(migration.source.get(gatewayKey.term(prefix)));
      for (let ms = 0; ms < 5000; ms += 5) scene.fleet.queue.after(ms, look);
    });
    heal();
    const leader = leaderOf(scene);
    expect([migration.phaseOf(leader, prefix), terms.has(before)]).toEqual(['cutover', false]);
    expect([await put(scene, leader, 'after'), migration.source.get(key)]).toEqual([200, 'after']);
  }, 3);
});

test('reverse replication follows the leader, also to one that returns, and the rollback works afterwards', async () => {
  await play(async (scene) => {
    const { fleet, pass } = scene;
    const { migration } = fleet;
    await scene.cutOver();
    const leaders: SimGateway[] = [];
    while (new Set(leaders).size === leaders.length) {
      const leader = leaderOf(scene);
      leaders.push(leader);
      const value = `by leader ${leaders.length}`;
      expect([await put(scene, leader, value), migration.source.get(key)]).toEqual([200, value]);
      leader.crash('killed');
      await pass(2000);
      await restart(scene, leader);
    }
    migration.step(leaderOf(scene), prefix, () => {});
    await pass(5000);
    expect(migration.phaseOf(leaderOf(scene), prefix)).toBe('local-reads');
  }, 3);
});

test('what a frozen leader has on its way to Consul does not make a key contested', async () => {
  await play(async (scene) => {
    const { fleet, pass } = scene;
    const { migration } = fleet;
    await scene.cutOver();
    const frozen = leaderOf(scene);
    await put(scene, frozen, 'copied');
    migration.links.cut(frozen, 5000);
    await put(scene, frozen, 'on its way');
    frozen.pausedUntilMs = fleet.nowMs + 6000;
    await pass(2000);
    // The next leader has begun, but is slow to replicate its first write.
    const leader = leaderOf(scene);
    migration.links.cut(leader, 6000);
    await put(scene, leader, 'newest');
    await pass(15_000);
    const contested = fleet.up.flatMap(({ store }) => [...store.range(Kind.copiedBack, 'q/', 'q0')]);
    expect([migration.source.get(key), contested]).toEqual(['newest', []]);
  }, 3);
});

test('Consul refuses a late write of a deposed leader, although the next one has not written that key yet', async () => {
  await play(async (scene) => {
    const { fleet, pass } = scene;
    const { source } = fleet.migration;
    await scene.cutOver();
    const deposed = leaderOf(scene);
    await put(scene, deposed, 'copied');
    const { serve } = source;
    const held: Parameters<typeof serve>[] = [];
    source.serve = (...request) => {
      const body = Buffer.from(request[2] ?? []).toString();
      if (!body.includes(Buffer.from('late').toString('base64'))) return serve.apply(source, request);
      held.push(request);
      return () => {};
    };
    await put(scene, deposed, 'late');
    deposed.pausedUntilMs = fleet.nowMs + 4000;
    await pass(3000);
    source.serve = serve;
    source.serve(...must(held.shift()));
    await pass(10);
    expect(source.get(key)).toBe('copied');
    for (const request of held) source.serve(...request);
  }, 3);
});

test('direct writes that a leader has not found yet are contested after a failover, and its backlog is sent', async () => {
  await play(async (scene) => {
    const { fleet, pass } = scene;
    const { source, links } = fleet.migration;
    const [changed, deleted, created] = [`${prefix}by/0`, `${prefix}by/1`, `${prefix}by/2`];
    await scene.cutOver();
    const leader = leaderOf(scene);
    const process = must(fleet.migration.process(leader));
    for (const each of [changed, deleted, created])
      process.request('PUT', `/v1/kv/${each}`, 'ours', () => {});
    await put(scene, leader, 'replicated');
    process.request('DELETE', `/v1/kv/${created}`, undefined, () => {});
    await pass(2000);
    links.cut(leader, 5000);
    source.put(changed, 'direct');
    source.put(deleted, null);
    source.put(created, 'direct');
    await put(scene, leader, 'queued');
    fleet.withdraw(leader, false, () => leader.crash('stopped'));
    await pass(10_000);
    const contested = [...leaderOf(scene).store.range(Kind.copiedBack, 'q/', 'q0')].map((row) =>
      row.key.slice(2),
    );
    expect(contested).toEqual([changed, deleted, created]);
    expect([changed, deleted, created, key].map((each) => source.get(each))).toEqual([
      'direct',
      null,
      'direct',
      'queued',
    ]);
    await restart(scene, leader);
    fleet.migration.process(leaderOf(scene))?.order('quarantine-drop', { keys: contested }, () => {});
    await pass(1000);
  }, 3);
});

test('a key that was written at Consul stays contested through failovers, until an operator decides', async () => {
  await play(async (scene) => {
    const { fleet, pass } = scene;
    const { migration } = fleet;
    const contested = `${prefix}by/0`;
    const write = async (value: string): Promise<unknown> => {
      migration.process(leaderOf(scene))?.request('PUT', `/v1/kv/${contested}`, value, () => {});
      await pass(1000);
      return migration.source.get(contested);
    };
    const failOver = async (): Promise<void> => {
      const leader = leaderOf(scene);
      fleet.withdraw(leader, false, () => leader.crash('stopped'));
      await pass(500);
      await restart(scene, leader);
    };
    await scene.cutOver();
    await write('first');
    migration.source.put(contested, 'bypassed');
    await write('second');
    const finder = leaderOf(scene);
    await failOver();
    expect(await write('third')).toBe('bypassed');
    migration.process(leaderOf(scene))?.order('quarantine-drop', { keys: [contested] }, () => {});
    await pass(1000);
    while (leaderOf(scene) !== finder) await failOver();
    expect(await write('fourth')).toBe('fourth');
  }, 3);
});
