import { describe, expect, test } from '@jest/globals';
import { registerCommand } from '../../../compat/agent/catalog-diff.ts';
import { aliveHealth, ownNode } from '../../../compat/agent/own-catalog-entries.ts';
import { readHiddenServices } from '../../../migration/gates/node-names.ts';
import { ok } from '../../../src/kernel/result.ts';
import { rowsOfNode } from '../../../src/state/catalog/attached-nodes.ts';
import { catalogKey } from '../../../src/state/catalog/key.ts';
import { isGatewayVersion, sourceVersionOver } from '../../../src/state/catalog/own-node-version.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { getSession } from '../../../src/state/sessions/sessions.ts';
import type { Row } from '../../../src/state/store.ts';
import { encodeValue } from '../../../src/state/values.ts';
import { AgentFixture } from '../../compat/agent/agent-fixture.ts';

// A gateway starts where a Consul agent of its name has crashed. Gossip brings the copies of that agent's entries in any order.
// These tests fix the order; proof/catalog.test.ts has the same case with real processes.

const web = { name: 'web', check: { ttl: '1h' } };
const own = { services: [web] };

/** The gateway has `web`. The rows are those of an agent that also had `legacy`. */
async function start(): Promise<{ fixture: AgentFixture; node: Row[]; parts: Row[] }> {
  const fixture = await AgentFixture.start({ services: [web, { name: 'legacy', check: { ttl: '1h' } }] });
  const rows = rowsOfNode(fixture.store, 'n1');
  await fixture.reload(own);
  return {
    fixture,
    node: rows.filter(({ kind }) => kind === Kind.node),
    parts: rows.filter(({ kind }) => kind === Kind.service || kind === Kind.check),
  };
}

/** Stores the rows with the versions that copies get after a gateway has left. */
function copy({ store }: AgentFixture, rows: readonly Row[]): void {
  store.transact(() => {
    for (const row of rows)
      store.put({
        ...row,
        ...sourceVersionOver({ ...row, value: null }, { term: 2, timeline: 0, stamp: 9 }),
      });
  });
}

function hidden({ store }: AgentFixture) {
  const body = Buffer.from(JSON.stringify({ Node: { Node: 'n1' }, Services: { legacy: {}, web: {} } }));
  return readHiddenServices({
    gateway: { view: store, gateways: () => [{ nodeName: 'n1' }] },
    consul: {
      ask: () => Promise.resolve({ kind: 'answer', status: 200, header: () => undefined, body }),
    },
  });
}

test("node-names does not take the copy of a service for the gateway's own", async () => {
  const { fixture, parts } = await start();
  copy(fixture, parts);
  expect(await hidden(fixture)).toEqual(ok(['legacy on n1', 'web on n1']));
  await fixture.agent.sync();
  expect(await hidden(fixture)).toEqual(ok(['legacy on n1']));
});

test('equal copies of the node, a service and a check are written again, once', async () => {
  const { fixture, node, parts } = await start();
  copy(fixture, [...node, ...parts]);
  await fixture.agent.sync();
  expect(rowsOfNode(fixture.store, 'n1').filter((row) => !isGatewayVersion(row))).toEqual([]);
  fixture.proposed.length = 0;
  await fixture.agent.sync();
  expect(fixture.proposed).toEqual([]);
});

test.each([
  ['copies', 'before'],
  ['copies', 'after'],
  ['deletions', 'before'],
  ['deletions', 'after'],
])('late %s are corrected within seconds, if that of the node came %s the start', async (what, when) => {
  const started = await start();
  const asSent = (rows: Row[]) => rows.map((row) => (what === 'copies' ? row : { ...row, value: null }));
  let { fixture } = started;
  copy(fixture, asSent(started.node));
  if (when === 'before') fixture = await fixture.restart(own);
  // `copy` tells no listener, so another change of the node does.
  else await fixture.commit({ kind: 'member-health', node: 'n1', check: undefined });
  await fixture.advance(0);
  await fixture.advance(3000);
  copy(fixture, asSent(started.parts));
  await fixture.advance(3000);
  expect(fixture.catalogIds()).toEqual(['consul', 'web', 'service:web']);
  expect(await hidden(fixture)).toEqual(ok(['legacy on n1']));
});

describe("a session on the gateway's node, when the agent's serfHealth is copied late", () => {
  const id = '11111111-1111-1111-1111-111111111111';
  const passing = aliveHealth('n1');
  const critical = { ...passing, status: 'critical' } as const;

  async function withSession(copied: object | null): Promise<AgentFixture> {
    const fixture = await AgentFixture.start();
    const session = { id, name: '', node: 'n1', lockDelayNs: 0, behavior: 'release', ttl: '' } as const;
    await fixture.commit({
      kind: 'session-create',
      session: { ...session, nodeChecks: ['serfHealth'], serviceChecks: null },
    });
    const [key, value] = [catalogKey('n1', 'serfHealth'), copied && encodeValue(copied)];
    const records = [{ kind: Kind.check, key, stamp: 9, born: 9, value, ix: null }];
    expect(
      await fixture.commit({ kind: 'mirror-apply', source: 'consul', timeline: 0, records, cursors: {} }),
    ).toMatchObject({ applied: 1 });
    return fixture;
  }

  test.each([
    ['passing', passing],
    ['critical', critical],
    ['deleted', null],
  ])('outlives a copy that is %s, and its removal', async (_, copied) => {
    const fixture = await withSession(copied);
    await fixture.agent.sync();
    expect(fixture.catalogChecks()).toEqual([]);
    expect(getSession(fixture.store, id)).toBeDefined();
  });

  test("ends with that copy if it is older than the gateway's node, because its client was the agent's", async () => {
    const fixture = await withSession(passing);
    copy(
      fixture,
      rowsOfNode(fixture.store, 'n1').filter(({ kind }) => kind === Kind.node),
    );
    await fixture.agent.sync();
    expect(getSession(fixture.store, id)).toBeUndefined();
  });

  test('ends when the gateway fails', async () => {
    const fixture = await withSession(passing);
    await fixture.commit({ kind: 'member-health', node: 'n1', check: critical });
    expect(getSession(fixture.store, id)).toBeUndefined();
  });

  test('ends when a client registers the check as critical', async () => {
    const fixture = await withSession(passing);
    await fixture.commit(registerCommand(ownNode(fixture.gateway), undefined, [critical]));
    expect(getSession(fixture.store, id)).toBeUndefined();
  });
});
