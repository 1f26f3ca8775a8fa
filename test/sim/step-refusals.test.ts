import { expect, test } from '@jest/globals';
import { gateNames } from '../../migration/gates/gates.ts';
import type { StepReport } from '../../migration/steps/step-coordinator.ts';
import { must } from '../../src/kernel/assert.ts';
import { loseEntries, play, prefix, type Scene } from './lib/scene.ts';
import { mostGates } from '../support/skips.ts';

// Steps that are refused, aborted or left unfinished. Each scene begins in `local-reads`.

const overridden = { skip: mostGates, reason: 'a test' };

/** Orders a cutover at the owner, or what `order` says instead. Resolves to the status and the body of the response. */
async function step(scene: Scene, order: object): Promise<StepReport & { readonly status: number }> {
  const responses: (StepReport & { readonly status: number })[] = [];
  must(scene.fleet.migration.process(scene.owner)).order(
    'step',
    { prefix, phase: 'cutover', ...order },
    (status, body) =>
      responses.push({ status, ...((typeof body === 'string' ? { message: body } : body) as StepReport) }),
  );
  for (let ms = 0; responses.length === 0 && ms < 60_000; ms += 50) await scene.pass(50);
  return must(responses[0]);
}

const phasesOf = ({ fleet }: Scene, of = prefix): readonly string[] => [
  ...new Set(fleet.up.map((gateway) => fleet.migration.phaseOf(gateway, of))),
];

/** Makes a cutover that must be aborted, with every gateway still in `local-reads`. Resolves to the reason. */
async function whyAborted(scene: Scene, order: object): Promise<string> {
  const { result, message } = await step(scene, order);
  expect([result, phasesOf(scene)]).toEqual(['called-off', ['local-reads']]);
  return message;
}

test('a wrong command is refused with its reason, and changes nothing', () =>
  play(async (scene) => {
    for (const [order, status, message] of [
      [{ expectStep: 99 }, 409, 'not at 99: check the status'],
      [{ without: [scene.other.name] }, 400, 'leaving a gateway out needs a reason'],
      [{ override: true, reason: 'a test' }, 400, 'name each gate that you skip with -skip'],
      // As the UI of release 0.9 sends it.
      [{ override: false }, 200, 'Nothing was changed'],
      [{ skip: ['mirror-lag'], reason: ' ' }, 400, 'skipping a gate needs a reason'],
      [{ skip: ['mirror-lags'], reason: 'a test' }, 400, 'there is no such gate'],
      [{ phase: 'local-reads' }, 409, 'is in phase local-reads already'],
      [{ ...overridden, phase: 'final' }, 409, 'can go to cutover or shadow'],
      [{}, 200, 'Nothing was changed'],
    ] as const) {
      expect(await step(scene, order)).toMatchObject({ status, message: expect.stringContaining(message) });
      expect(phasesOf(scene)).toEqual(['local-reads']);
    }
  }));

test('a second step is refused while the first is being made, and the status names the first', () =>
  play(async (scene) => {
    const { migration } = scene.fleet;
    const owner = must(migration.process(scene.owner));
    const seen: unknown[] = [];
    migration.onStage = (_, { stage }) => {
      if (stage !== 'hold') return;
      owner.order('step', { prefix, phase: 'shadow' }, (status, body) => seen.push(status, body));
      owner.ask('status', { local: '' }, (body) => seen.push(body));
    };
    expect(await step(scene, overridden)).toMatchObject({ result: 'done' });
    await scene.pass(3000);
    expect(JSON.stringify(seen)).toMatch(/409,.{0,20}"a step is being made: .* to cutover/);
    expect(JSON.stringify(seen)).toMatch(/"busy":"the rule .{1,20} to cutover"/);
    expect(phasesOf(scene)).toEqual(['cutover']);
  }));

test('a prefix without a rule of its own is cut over alone', () =>
  play(async (scene) => {
    const inner = `${prefix}inner/`;
    expect(await step(scene, { ...overridden, prefix: inner })).toMatchObject({ result: 'done' });
    expect([phasesOf(scene, inner), phasesOf(scene)]).toEqual([['cutover'], ['local-reads']]);
  }));

test('such a cutover is not made while a gateway lacks the new rule', () =>
  play(async (scene) => {
    loseEntries(scene.fleet, scene.other, 12_000);
    const order = { ...overridden, prefix: `${prefix}inner/` };
    expect(await whyAborted(scene, order)).toContain(`${scene.other.name}: it has not received step`);
  }));

test('a step names the gateway that has not applied it, and no cutover follows until it has', () =>
  play(async (scene) => {
    const { fleet, other, pass } = scene;
    expect(await step(scene, { phase: 'shadow' })).toMatchObject({ result: 'done' });
    loseEntries(fleet, other, 25_000);
    expect(await step(scene, { ...overridden, phase: 'local-reads' })).toMatchObject({
      result: 'waiting',
      waitingFor: [{ gateway: other.name, why: expect.stringContaining('has not received step') }],
    });
    expect(await step(scene, overridden)).toMatchObject({
      result: 'called-off',
      message: expect.stringMatching(/is at step \d+ at this gateway/),
    });
    await pass(25_000);
    expect(await step(scene, overridden)).toMatchObject({ result: 'done' });
  }));

test('skipping gates leaves no failed gateway out of a cutover, and another step names it', () =>
  play(async (scene) => {
    const { fleet, other, pass } = scene;
    other.crash('killed');
    await pass(30_000);
    expect(await whyAborted(scene, overridden)).toContain(`${other.name} cannot be reached: start it again`);
    expect(await step(scene, { ...overridden, phase: 'shadow' })).toMatchObject({
      result: 'waiting',
      waitingFor: [{ gateway: other.name, why: 'it is not reachable' }],
    });
    fleet.restart(other);
  }));

test('a cutover without a gateway is aborted if its write pause is too short for the lease of that gateway', () =>
  play(async (scene) => {
    const order = { ...overridden, without: [scene.other.name], hold: '500ms' };
    expect(await whyAborted(scene, order)).toContain(
      'no time is left to wait for gateways that are left out',
    );
  }));

test('a cutover is aborted if the term key at Consul is ahead', () =>
  play(async (scene) => {
    const { migration } = scene.fleet;
    const termKey = `_gw/term/${prefix}`;
    let before: string | null | undefined;
    migration.onStage = (_, { stage }) => {
      if (stage !== 'compare') return;
      before = migration.source.get(termKey);
      migration.source.put(termKey, String(Number.MAX_SAFE_INTEGER));
    };
    expect(await whyAborted(scene, overridden)).toContain(`has term ${Number.MAX_SAFE_INTEGER} already`);
    migration.source.ask(before ? 'PUT' : 'DELETE', `/v1/kv/${termKey}`, before ?? undefined);
  }));

test('a cutover is aborted if a client takes a lock at Consul after the gates were judged', () =>
  play(async (scene) => {
    const { migration } = scene.fleet;
    const { source } = migration;
    const body = JSON.stringify({ TTL: '60s', LockDelay: '0s', NodeChecks: [] });
    const { ID } = JSON.parse(source.ask('PUT', '/v1/session/create', body)) as { ID: string };
    migration.onStage = (_, { stage }) => {
      if (stage === 'prepare') source.ask('PUT', `/v1/kv/${prefix}leader?acquire=${ID}`, 'held');
    };
    const skip = gateNames.filter((name) => name !== 'no-held-locks');
    expect(await whyAborted(scene, { skip, reason: 'a test' })).toContain('has just taken a lock');
    expect(source.holder(`${prefix}leader`)).toBe(ID);
  }));
