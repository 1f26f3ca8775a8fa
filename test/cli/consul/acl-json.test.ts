import { expect, test } from '@jest/globals';
import { asStruct } from '../../../cli/consul/acl/json.ts';

test.each([
  ['token', 'Name'],
  ['method', 'TokenNameFormat'],
] as const)('`-format=json` prints a %s with its %s only if it has one', (struct, field) => {
  expect(asStruct(struct, { [field]: 'ci' })).toHaveProperty(field, 'ci');
  expect(asStruct(struct, {})).not.toHaveProperty(field);
});
