import { expect, test } from '@jest/globals';
import { aclBodies } from '../../../compat/acl/body-forms.ts';
import { decodeAclBody, decodeGrants } from '../../../compat/acl/decode-entries.ts';

function problemOf(body: object): string | undefined {
  const decoded = decodeAclBody(Buffer.from(JSON.stringify(body)), aclBodies.token);
  if (!decoded.ok) throw new Error(String(decoded.error.body));
  decodeGrants(decoded.value, 'token', false);
  return decoded.value.problem;
}

test('an identity whose datacenters cannot be read is refused, rather than granted in all of them', () => {
  const identity = { ServiceName: 'web', Datacenters: ['dc2'] };
  expect(problemOf({ ServiceIdentities: [identity] })).toBeUndefined();
  expect(problemOf({ ServiceIdentities: [{ ...identity, Datacenters: 'dc2' }] })).toBe(
    'json: cannot unmarshal string into Go struct field ServiceIdentities.Datacenters of type []string',
  );
});
