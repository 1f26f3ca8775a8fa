import { expect, test } from '@jest/globals';
import { renderStatus } from '../../cli/migrate/live-text.ts';
import type { StatusBody } from '../../migration/status.ts';

const rule = {
  kind: 'kv',
  prefix: 'app/',
  phase: 'cutover',
  step: 5,
  sinceMs: 0,
  reason: '',
  overridden: [],
} as const;
const body: StatusBody = {
  source: { id: 'dc1', timeline: 0, acl: 'deny' },
  runner: 'g1',
  rules: [rule, { ...rule, prefix: 'web/', phase: 'shadow' }],
  gateways: [],
};

test.each([
  ['says what the source is still needed for', {}, 'Do not turn it off before "grapevine migrate finish"'],
  ['says when the ACLs are those of the fleet', { ownAcls: true }, "Access control: the fleet's own ACLs"],
])('the status of a migration %s', (_, more, line) => {
  expect(renderStatus({ ...body, ...more }, 0)).toContain(line);
});

test('the status of a migration from a source without ACLs says nothing of them', () => {
  const open = { ...body, source: { id: 'dc1', timeline: 0, acl: 'off' } };
  expect(renderStatus(open, 0)).not.toContain('Access control');
});
