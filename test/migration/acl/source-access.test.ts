import { expect, test } from '@jest/globals';
import { defaultAclSettings } from '../../support/acl-settings.ts';
import { callerOf } from '../../../compat/acl/permissions.ts';
import { aclOfPeers, someoneHasSource } from '../../../migration/acl/acl-of-peers.ts';
import { aclOfSource } from '../../../migration/acl/acl-origin.ts';
import { mayReadPolicies } from '../../../migration/acl/read-acl.ts';
import { SourceAccess } from '../../../migration/acl/source-access.ts';
import type { Peer } from '../../../migration/fleet/peers.ts';
import type { Phases } from '../../../migration/ports/parts.ts';
import type { SourceProxy } from '../../../migration/consul/proxy/source-proxy.ts';
import type { MigrationSource, Phase, PhaseRule } from '../../../src/state/migration/phases.ts';
import { consulOver, FakePhases, LiveGateway, ruleOf } from '../../support/live-gateway.ts';
import { systemClock } from '../../../src/io/host/clock.ts';
import { isUnrestricted } from '../../../compat/acl/access-control.ts';

/** A source that denies: it knows no token, and answers with ACLs on. */
const denying = {
  ask: () =>
    Promise.resolve({
      kind: 'answer',
      status: 403,
      header: () => 'deny',
      body: Buffer.from('ACL not found'),
    }),
} as unknown as SourceProxy;
const silent = { ask: () => Promise.resolve({ kind: 'unsent', why: 'no route' }) } as unknown as SourceProxy;

async function resolved(
  proxy: SourceProxy | undefined,
  {
    known = true,
    rules = [] as readonly PhaseRule[],
    acl = {} as Pick<MigrationSource, 'acl'>,
    others = [] as readonly Peer[],
    secret = 'some-token',
  },
): Promise<string> {
  const peers = { list: () => others };
  const call = (nodeName: string): Promise<unknown> =>
    nodeName === 'able' ? Promise.resolve(null) : Promise.reject(new Error('no route'));
  const access = new SourceAccess({
    gateway: {
      datacenter: 'dc1',
      clock: { ...systemClock, monoMs: () => 0, fleetMs: () => 0, sleep: () => Promise.resolve() },
    },
    phases: { known, rules, source: { id: 'dc1:test', timeline: 0, ...acl } } as unknown as Phases,
    origin:
      proxy === undefined
        ? aclOfPeers(Object.assign(new LiveGateway(), { call }), peers)
        : aclOfSource(consulOver(proxy)),
    hasSource: () => proxy !== undefined || someoneHasSource(peers),
    acl: { ...defaultAclSettings, recoveryToken: 'recover' },
  });
  const resolution = await access.resolve(secret);
  return resolution.kind === 'caller' && isUnrestricted(resolution.caller) ? 'open' : resolution.kind;
}

const peer = (nodeName: string, hasSource: boolean | undefined): Peer => ({
  member: { nodeId: nodeName, nodeName, region: '', alive: true },
  facts: hasSource === undefined ? undefined : { nodeId: nodeName, hasSource, catalogTold: 0, rules: [] },
  problem: undefined,
});

const inPhase = (phase: Phase): readonly PhaseRule[] => [ruleOf('kv', '', phase)];

test('a gateway that has just joined opens nothing while it has not heard of the rules', async () => {
  expect(await resolved(denying, { known: false })).toBe('refused');
  expect(await resolved(silent, { known: false })).toBe('unavailable');
});

test('a wrong address of Consul is reported as that', async () => {
  const access = new SourceAccess({
    gateway: new LiveGateway(),
    phases: new FakePhases(...inPhase('passthrough')),
    origin: aclOfSource(consulOver(silent), ['http://consul:8300']),
    hasSource: () => true,
    acl: defaultAclSettings,
  });
  expect(callerOf(await access.resolve('')).refusal?.message).toMatch(
    /^No cluster leader: no Consul responds at migration.source http:\/\/consul:8300 \(no route\): check the address/,
  );
});

test('a fleet whose Consul had no ACLs stays open when that Consul is gone', async () => {
  expect(await resolved(silent, { rules: inPhase('cutover'), acl: { acl: 'off' } })).toBe('open');
});

test('a fleet without a migration is open', async () => {
  expect(await resolved(undefined, {})).toBe('open');
  expect(await resolved(denying, {})).toBe('open');
});

test('Consul is enforced after the last step, too, unless an older version ended the migration', async () => {
  expect(await resolved(denying, { rules: inPhase('final'), acl: { acl: 'deny' } })).toBe('refused');
  expect(await resolved(undefined, { rules: inPhase('final'), acl: { acl: 'deny' } })).toBe('unavailable');
  expect(await resolved(undefined, { rules: inPhase('final') })).toBe('open');
});

test('a gateway without a source asks one that has it', async () => {
  const rules = inPhase('cutover');
  const acl = { acl: 'deny' } as const;
  expect(await resolved(undefined, { rules, acl, others: [peer('able', true)] })).toBe('refused');
  expect(await resolved(undefined, { rules, acl, others: [peer('gone', true)] })).toBe('unavailable');
});

test('a gateway without a source opens nothing before the others have told whether they have it', async () => {
  const rules = inPhase('cutover');
  expect(await resolved(undefined, { rules, others: [peer('able', undefined)] })).toBe('unavailable');
  expect(await resolved(undefined, { rules, others: [peer('able', false)] })).toBe('open');
});

test('the recovery token needs no source that answers', async () => {
  const rules = inPhase('cutover');
  expect(await resolved(silent, { rules, secret: 'recover' })).toBe('caller');
  expect(await resolved(silent, { rules })).toBe('unavailable');
});

test('an election at Consul is not taken for a migration token without acl:read', async () => {
  const answer = {
    kind: 'answer',
    status: 500,
    header: () => undefined,
    body: Buffer.from('No cluster leader'),
  };
  const electing = { ask: () => Promise.resolve(answer) } as unknown as SourceProxy;
  await expect(mayReadPolicies(consulOver(electing))).rejects.toThrow('No cluster leader');
  expect(await mayReadPolicies(consulOver(denying))).toBe(false);
});
