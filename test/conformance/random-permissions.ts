import * as fc from 'fast-check';
import { action, stepsOf } from './random-requests.ts';
import { put, type Step } from './scenario.ts';

// Random sequences of requests, sent with tokens whose random policies change in between.

/** Labels of rules, by resource. `%` stands for the prefix of the run. */
const labels = {
  key: ['', '%/', '%/a', '%/a/', '%/a/b', '%/b'],
  node: ['', '%-n', '%-n0', '%-n1'],
  service: ['', '%-', '%-web', '%-db'],
  session: ['', 'agent-one'],
  query: ['', '%-q0', '%-q1'],
} as const;

const level = fc.constantFrom('deny', 'read', 'write', 'write');
const rule = fc.oneof(
  ...Object.entries(labels).map(([resource, names]) => ({
    weight: names.length,
    arbitrary: fc
      .tuple(fc.constantFrom('', '_prefix', '_prefix'), fc.constantFrom<string>(...names), level)
      .map(([form, name, policy]) => `${resource}${form} "${name}" { policy = "${policy}" }`),
  })),
);
const rules = fc.array(rule, { maxLength: 12, size: 'max' });

/** Each action with its sender (null: a token with all permissions), and at times with new rules for a policy before it. */
export const sequenceWithPermissions = fc.record({
  policies: fc.tuple(rules, rules),
  sent: fc.array(
    fc.record({
      action,
      by: fc.constantFrom(null, 'plain', 'composed'),
      newRules: fc.oneof({ weight: 9, arbitrary: fc.constant(null) }, { weight: 1, arbitrary: rules }),
    }),
    { minLength: 1, maxLength: 25, size: 'max' },
  ),
});
type Sequence = typeof sequenceWithPermissions extends fc.Arbitrary<infer T> ? T : never;

/** Hashes are of other bytes, and times of the moment. */
const made = { mask: ['$.Hash', '$.CreateTime'], expect: { status: 200 } };
/** Stands for a session that its sender was not allowed to create. */
const noSession = '11111111-2222-3333-4444-666666666666';

export function stepsWithPermissions(ns: string, { policies, sent }: Sequence): readonly Step[] {
  const policy = (i: number, lines: readonly string[], Description = ''): object => ({
    Name: `${ns}-${i}`,
    Description,
    Rules: lines.join('\n').replaceAll('%', ns),
  });
  // When Consul merges two rules for one service, it changes its cached copy of a policy, and so the permissions of other tokens. So
  // the two tokens share no policy, and a change gives each policy a new description, with which Consul parses it again.
  const allWith = (lines: readonly string[]): readonly (readonly string[])[] => [lines, policies[1], lines];
  const Policies = [{ Name: `${ns}-0` }];
  const composed = { Policies, Roles: [{ Name: ns }], ServiceIdentities: [{ ServiceName: `${ns}-web` }] };
  const adapt = (steps: readonly Step[], i: number): readonly Step[] => {
    const { by = null, newRules = null } = sent[i] ?? {};
    // A blocking query that is refused has no index to wait with.
    const keepsAllPermissions = by === null || steps.some(({ kind }) => kind === 'block');
    const limited = { headers: { 'X-Consul-Token': `<<${by}>>` }, mayBeDenied: true } as const;
    return [
      ...(newRules === null
        ? []
        : allWith(newRules).map((lines, n) =>
            put(`/v1/acl/policy/<<policy${n}>>`, policy(n, lines, `step ${i}`), made),
          )),
      ...(keepsAllPermissions
        ? steps
        : steps.map((step) => ({ captureElse: noSession, ...step, ...limited }))),
    ];
  };
  return [
    ...allWith(policies[0]).map((lines, i) =>
      put('/v1/acl/policy', policy(i, lines), { ...made, capture: { [`policy${i}`]: '$.ID' } }),
    ),
    put('/v1/acl/role', { Name: ns, Policies: [{ Name: `${ns}-1` }] }, made),
    put('/v1/acl/token', { Policies: [{ Name: `${ns}-2` }] }, { ...made, capture: { plain: '$.SecretID' } }),
    put('/v1/acl/token', composed, { ...made, capture: { composed: '$.SecretID' } }),
    ...stepsOf(
      ns,
      sent.map((each) => each.action),
      adapt,
    ),
  ];
}
