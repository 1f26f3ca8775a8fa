import { expect, test } from '@jest/globals';
import { readHostFacts } from '../../../migration/operators/host-facts.ts';
import type { ConsulContext } from '../../../migration/ports/parts.ts';
import { consulFindings, lightSessionFindings } from '../../../migration/swap/findings.ts';
import { MemoryStore } from '../../support/memory-store.ts';

const headers: Record<string, string> = { 'x-consul-index': '7', 'x-consul-knownleader': 'true' };
const answer = (status: number, body: string): Promise<object> =>
  Promise.resolve({
    kind: 'answer',
    status,
    body: Buffer.from(body),
    header: (name: string) => headers[name],
  });

test("a host's session stops a swap and an undo also if Consul does not tell the token's permissions", async () => {
  const meta = { index: 7, knownLeader: true, filtered: false };
  const node = { services: new Map(), checks: new Map(), servicesMeta: meta, checksMeta: meta };
  const consul = {
    ask: () => answer(200, '[{"Name":"primary"}]'),
    reader: { node: () => Promise.resolve(node) },
    requests: { getWhole: () => answer(200, '[]'), authorize: () => answer(500, 'No cluster leader') },
  };
  const context = {
    consul,
    gateway: { view: new MemoryStore() },
    phases: { catalog: { phase: 'final' }, rules: [] },
  };
  const facts = await readHostFacts(context as unknown as ConsulContext, { node: 'db-1', services: [] });
  const holders = [{ Name: 'primary', Node: 'db-1', Keys: ['db/leader'] }];
  const loss = expect.objectContaining({ level: 'loses', text: expect.stringContaining('primary') });
  expect(consulFindings(facts, holders)).toContainEqual(loss);
  expect(lightSessionFindings(facts, [])).toContainEqual(loss);
  expect(facts.consul?.missingRights).not.toEqual([]);
  expect(facts.consul?.keeping?.problems).not.toEqual([]);
});

test.each([
  ['shadow', ['of-probe']],
  ['cutover', undefined],
])('with keys in %s, the sessions that an undo would end are %j', async (phase, probedSessions) => {
  const meta = { index: 7, knownLeader: true, filtered: false };
  const checks = new Map(['ttl', 'http'].map((Type) => [Type, { raw: { Type } }]));
  const sessions = [
    { Name: 'of-node', NodeChecks: ['serfHealth'] },
    { Name: 'of-ttl', Checks: ['serfHealth', 'ttl'] },
    { Name: 'of-probe', ServiceChecks: [{ ID: 'http' }] },
  ];
  const consul = {
    ask: () => answer(200, JSON.stringify(sessions)),
    reader: {
      node: () => Promise.resolve({ services: new Map(), checks, servicesMeta: meta, checksMeta: meta }),
    },
    requests: { getWhole: () => answer(200, '[]'), authorize: () => answer(500, 'No cluster leader') },
  };
  const phases = { rules: [{ of: 'kv', prefix: 'app/', phase }] };
  const context = { consul, gateway: { view: new MemoryStore() }, phases };
  const facts = await readHostFacts(context as unknown as ConsulContext, { node: 'db-1', services: [] });
  expect(facts.consul?.keeping.probedSessions).toEqual(probedSessions);
});
