import { beforeEach, describe, expect, test } from '@jest/globals';
import { MembershipCatalog } from '../../../compat/agent/membership-catalog.ts';
import { deadHealth } from '../../../compat/agent/own-catalog-entries.ts';
import { movedNoticeably, OwnCoordinate } from '../../../compat/agent/own-coordinate.ts';
import { must } from '../../../src/kernel/assert.ts';
import { getNode } from '../../../src/state/catalog/catalog.ts';
import { serfHealth } from '../../../src/state/catalog/find-check.ts';
import type { Command, CommandOutcome, Propose } from '../../../src/state/command.ts';
import { coordinateOrigin, coordinateSet } from '../../../src/state/catalog/coordinates.ts';
import { nextOwnNodeTimeline, sourceVersionOver } from '../../../src/state/catalog/own-node-version.ts';
import { Kind, ownNodeTerm } from '../../../src/state/kinds.ts';
import { FakeFleet, nodeIdOf, zoneView } from '../../support/fleet.ts';
import { StateFixture } from '../../support/state.ts';
import { FakePorts } from '../checks/fake-ports.ts';

let fleet: FakeFleet;
let fixture: StateFixture;
let ports: FakePorts;
let catalog: MembershipCatalog;
let proposed: Command[];
let refuse: CommandOutcome | undefined;
let logged: string[];
const listeners = new Set<(touched: ReadonlySet<string>) => void>();

function commit(command: Command): CommandOutcome {
  const { outcome, touched } = fixture.step(command);
  for (const listener of listeners) listener(touched);
  return outcome;
}

function register(node: string, id = nodeIdOf(node)): void {
  commit({
    kind: 'catalog-register',
    node: { id, node, address: '10.0.0.1', taggedAddresses: null, meta: null },
    skipNodeUpdate: false,
    checks: [],
  });
}

beforeEach(() => {
  fleet = new FakeFleet('a', 'b', 'c');
  fixture = new StateFixture();
  ports = new FakePorts();
  proposed = [];
  logged = [];
  refuse = undefined;
  listeners.clear();
  const note = (_: object, message: string): void => void logged.push(message);
  catalog = new MembershipCatalog({
    fleet,
    view: fixture.store,
    propose: (command, done) => {
      proposed.push(command);
      done(refuse ?? commit(command));
    },
    onCommit: (listener) => {
      listeners.add(listener);
      return () => listeners.delete(listener);
    },
    log: { debug: note, info: note, warn: note, error: note },
    ports,
  });
});

/** Changes what the fleet says about a member, and waits until the catalog follows. */
async function change(...args: Parameters<FakeFleet['change']>): Promise<void> {
  fleet.change(...args);
  await ports.advance(250);
}

const healthOf = (node: string): string | undefined => serfHealth(fixture.store, node)?.status;

describe('serfHealth', () => {
  test("serfHealth of every node in the catalog follows its member's state", async () => {
    for (const node of ['a', 'B', 'c']) register(node);
    await change('c', { state: 'failed' });
    catalog.start();
    expect([healthOf('b'), healthOf('c')]).toEqual(['passing', 'critical']);
    expect(serfHealth(fixture.store, 'b')).toMatchObject({ node: 'B', output: 'Agent alive and reachable' });
    expect(serfHealth(fixture.store, 'c')?.output).toBe('Agent not live or unreachable');
    await change('c', { state: 'alive' });
    await change('b', { state: 'suspect' });
    expect([healthOf('b'), healthOf('c')]).toEqual(['passing', 'passing']);
  });

  test('serfHealth is written only when it changes', async () => {
    register('b');
    catalog.start();
    expect(proposed).toHaveLength(1);
    await change('b', { rttMs: 3 });
    await change('c', { incarnation: 5 });
    expect(proposed).toHaveLength(1);
  });

  test('the catalog is compared twice for many changes: at the first, and when they are over', async () => {
    for (const node of ['b', 'c']) register(node);
    catalog.start();
    await ports.advance(250);
    let comparisons = 0;
    fleet.members = () => {
      comparisons += 1;
      return fleet.lan;
    };
    for (let round = 0; round < 100; round++)
      fleet.change('b', { state: round % 2 === 0 ? 'alive' : 'failed' });
    expect(comparisons).toBe(1);
    await ports.advance(250);
    expect(comparisons).toBe(2);
    expect([healthOf('b'), healthOf('c')]).toEqual(['critical', 'passing']);
  });

  test("serfHealth of the gateway's own node is left to its agent", () => {
    register('a');
    catalog.start();
    expect(proposed).toEqual([]);
  });

  test('a node that is registered after its member joined gets serfHealth', async () => {
    catalog.start();
    expect([...fixture.store.range(Kind.memberHealth, '', undefined)]).toEqual([]);
    register('b');
    await ports.advance(250);
    expect(healthOf('b')).toBe('passing');
  });

  test('serfHealth is removed with its node', async () => {
    register('b');
    catalog.start();
    // The removal arrives from another gateway, which does not know this gateway's serfHealth rows.
    fixture.store.transact(() => fixture.store.remove(Kind.node, 'b'));
    for (const listener of listeners) listener(new Set(['nodes']));
    await ports.advance(250);
    expect(healthOf('b')).toBeUndefined();
  });

  test('a refused write of serfHealth is logged and tried again', async () => {
    register('b');
    refuse = { kind: 'not-owned', zone: '', owner: 'x', reason: 'away' };
    catalog.start();
    expect(logged).toEqual(['What membership says of a node was not written, and will be again']);
    refuse = undefined;
    await ports.advance(15_000);
    expect(healthOf('b')).toBe('passing');
  });
});

describe('the node of a gateway that is gone', () => {
  beforeEach(() => {
    for (const node of ['a', 'b', 'c']) register(node);
  });

  test('the owner of the root zone deregisters the node of a member that left', async () => {
    catalog.start();
    await change('b', { state: 'left' });
    expect(getNode(fixture.store, 'b')).toBeUndefined();
    expect(healthOf('b')).toBeUndefined();
  });

  test('the node is deregistered when its member is forgotten', async () => {
    catalog.start();
    await change('b', { state: 'failed' });
    expect(healthOf('b')).toBe('critical');
    await change('b', undefined);
    expect(getNode(fixture.store, 'b')).toBeUndefined();
  });

  test("a group's leader keeps the node of a forgotten member for a replacement, and then removes it under its ballot", async () => {
    const asLeader: string[] = [];
    const asCatalogLeader = (): Propose => (command, done) => {
      asLeader.push(command.kind);
      done(commit(command));
    };
    Object.assign(fleet, { asCatalogLeader });
    catalog.start();
    await change('b', undefined);
    await ports.advance(9000);
    expect([healthOf('b'), asLeader]).toEqual(['critical', []]);
    await ports.advance(1500);
    expect([getNode(fixture.store, 'b'), asLeader]).toEqual([undefined, ['catalog-deregister']]);
  });

  test('a gateway that does not own the root zone shows the node as critical until it is deregistered', async () => {
    fleet.zoneList = [zoneView('', 'c')];
    catalog.start();
    await change('b', { state: 'left' });
    expect(getNode(fixture.store, 'b')).toBeDefined();
    expect(healthOf('b')).toBe('critical');
  });

  test('a gateway that becomes the owner of the root zone deregisters the node', async () => {
    fleet.zoneList = [zoneView('', 'c')];
    catalog.start();
    await change('b', { state: 'left' });
    fleet.zoneList = [zoneView('', 'a')];
    for (const listener of listeners) listener(new Set(['zones']));
    await ports.advance(250);
    expect(getNode(fixture.store, 'b')).toBeUndefined();
  });

  test('a node that has taken the name of the gone member is kept', async () => {
    catalog.start();
    await change('b', { state: 'failed' });
    register('b', nodeIdOf('other'));
    await change('b', { state: 'left' });
    expect(getNode(fixture.store, 'b')).toBeDefined();
    expect(healthOf('b')).toBeUndefined();
  });

  const ofGateway = { term: ownNodeTerm, timeline: 0, stamp: 1, value: null };
  const ofConsul = sourceVersionOver(ofGateway, { term: 2, timeline: 0, stamp: 9 });
  test.each([
    ["Consul's agent", undefined, ofConsul.timeline],
    ['a client', undefined, nextOwnNodeTimeline(ofConsul, 'zone')],
    ['a gateway', 'critical', ofGateway.timeline],
  ])(
    'if its removal was missed and %s wrote the node last, its own verdict is %s',
    (_, verdict, timeline) => {
      const { store } = fixture;
      register('host');
      commit({ kind: 'member-health', node: 'host', check: deadHealth('host') });
      store.transact(() => store.put({ ...must(getNode(store, 'host')), term: ownNodeTerm, timeline }));
      catalog.start();
      expect(healthOf('host')).toBe(verdict);
    },
  );

  test('a node is kept after a restart while its member is not yet known', async () => {
    catalog.start();
    catalog.stop();
    const { lan } = fleet;
    fleet.lan = lan.slice(0, 1);
    const again = new MembershipCatalog({
      fleet,
      view: fixture.store,
      propose: (command, done) => done(commit(command)),
      onCommit: () => () => undefined,
      log: { debug: () => undefined, info: () => undefined, warn: () => undefined, error: () => undefined },
      ports,
    });
    again.start();
    expect(getNode(fixture.store, 'b')).toBeDefined();
    expect(healthOf('b')).toBe('critical');
    fleet.lan = lan;
    await change('b', {});
    expect(healthOf('b')).toBe('passing');
  });

  test('nothing is deregistered after a stop', async () => {
    catalog.start();
    catalog.stop();
    await change('b', { state: 'left' });
    expect(getNode(fixture.store, 'b')).toBeDefined();
    expect(ports.pending).toBe(0);
  });
});

describe("the gateway's own coordinate", () => {
  const place = { vec: [0.01, 0, 0, 0, 0, 0, 0, 0], error: 0.9, adjustment: 0, height: 1e-5 };

  test('the coordinate is written only when it has moved noticeably', async () => {
    register('a');
    const sent: Command[] = [];
    const own = new OwnCoordinate({
      node: 'a',
      fleet,
      view: fixture.store,
      propose: (command) => {
        sent.push(command);
        commit(command);
      },
      ports,
    });
    own.start();
    await ports.advance(60_000);
    expect(sent).toEqual([]);
    fleet.place = place;
    await ports.advance(20_000);
    expect(coordinateSet(fixture.store, 'a').get('')).toMatchObject(place);
    fleet.place = { ...place, vec: [0.0105, 0, 0, 0, 0, 0, 0, 0], error: 0.8 };
    await ports.advance(600_000);
    expect(sent).toHaveLength(1);
    fleet.place = { ...place, vec: [0.02, 0, 0, 0, 0, 0, 0, 0] };
    await ports.advance(20_000);
    expect(sent).toHaveLength(2);
    own.stop();
    expect(ports.pending).toBe(0);
  });

  test.each([
    ['half a millisecond from the origin', { vec: [0.0005], error: 1.5 }, true],
    ['a tenth of a millisecond', { vec: [0.0001], error: 1.5 }, false],
    ['an error that halved', { vec: [], error: 0.7 }, true],
    ['a height', { vec: [], error: 1.5, height: 0.001 }, true],
  ])('%s is a noticeable move: %s', (_what, now, moved) => {
    expect(movedNoticeably(coordinateOrigin, { ...coordinateOrigin, ...now })).toBe(moved);
  });
});
