import { expect, test } from '@jest/globals';
import { judgeVerdicts } from '../../../migration/acl/verdicts-gate.ts';
import { judgeUnmovedHolders } from '../../../migration/locks/unmoved-holders.ts';

test('the gate of verdicts keeps its remedy for a token that may not read the service', () => {
  const found = {
    accessorId: 'a1',
    resource: 'service',
    name: 'billing',
    access: 'read',
    gateway: 'g1',
  } as const;
  const { detail, redacted } = judgeVerdicts({
    kind: 'compared',
    checked: 1,
    disagreements: [
      { ...found, consulAllows: true, refusal: 'no rule for billing', isTokenless: false, isHarmless: false },
    ],
    failures: [],
    unchecked: [],
    isPartial: false,
  });
  expect(detail).toContain('"billing"');
  expect(redacted).toMatch(/^token a1, service:read on <hidden>: .*Rewrite the policy/);
  expect(redacted).not.toContain('billing');
});

test('the gate of held locks keeps its remedy for a token that may not read the node', () => {
  const onHosts = [{ key: 'lock', node: 'db-1', ttlMs: 0 }];
  expect(
    judgeUnmovedHolders({ sessions: new Set(), onHosts, unrenewed: [], doubts: [], doubted: [] }),
  ).toMatchObject({
    detail: expect.stringContaining('agent on "db-1"'),
    redacted: expect.stringMatching(/agent on <hidden>, .*grapevine swap/),
  });
});
