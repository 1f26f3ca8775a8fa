import { expect, test } from '@jest/globals';
import { ask, askAll, failuresOf, repliesOf, serve } from '../../../migration/calls/calls.ts';
import { calls } from '../../../migration/calls/table.ts';
import { LiveGateway } from '../../support/live-gateway.ts';

test('no two calls share a topic, and no topic that the last release uses is gone', () => {
  const released =
    `acl-verdicts acting bypass-found bypass-known compare control-status drain-back evidence evidence-secret
    facts head heads hello hold hosts-left keep-authority kept order panic paused probe rehearsed release
    report-facts rule-term source-acl usage used-endpoints window-restarts`.split(/\s+/);
  const topics = Object.values(calls).map(({ topic }) => topic);
  expect(topics).toEqual([...new Set(topics)]);
  expect(topics).toEqual(expect.arrayContaining(released));
});

test('a malformed request does not reach the handler', async () => {
  const gateway = new LiveGateway();
  const seen: string[] = [];
  serve(gateway, calls.ruleTerm, ({ prefix }) => ({ term: seen.push(prefix), isHeld: false }));
  await expect(gateway.call(gateway.nodeName, 'rule-term', { prefix: 7 })).rejects.toThrow('prefix');
  expect(await ask(gateway, gateway.nodeName, calls.ruleTerm, { prefix: 'app/' })).toEqual({
    term: 1,
    isHeld: false,
  });
  expect(seen).toEqual(['app/']);
});

test('askAll returns a reply or a reason for each gateway, and takes a malformed reply for a failure', async () => {
  const replies: Record<string, unknown> = { good: { term: 3, isHeld: false }, odd: { term: 'three' } };
  const gateway = Object.assign(new LiveGateway(), {
    call: (name: string) =>
      name in replies ? Promise.resolve(replies[name]) : Promise.reject(new Error('no route')),
  });
  const members = ['down', 'good', 'odd'].map((name) => ({
    nodeId: name,
    nodeName: name,
    region: '',
    alive: true,
  }));
  const answers = await askAll(gateway, members, calls.ruleTerm, { prefix: '' });
  expect([...repliesOf(answers)]).toEqual([['good', { term: 3, isHeld: false }]]);
  expect(failuresOf(answers)).toEqual([
    { nodeName: 'down', why: 'no route' },
    { nodeName: 'odd', why: expect.stringContaining('term') },
  ]);
});

test('askAll names a failed gateway without waiting for it', async () => {
  const gateway = Object.assign(new LiveGateway(), { call: () => new Promise(() => {}) });
  const dead = { nodeId: 'dead', nodeName: 'us-2', region: '', alive: false };
  const answers = await askAll(gateway, [dead], calls.ruleTerm, { prefix: '' });
  expect(failuresOf(answers)).toEqual([{ nodeName: 'us-2', why: 'us-2 has failed' }]);
});
