import { expect, test } from '@jest/globals';
import { registrationOf } from '../../../cli/consul/service-files.ts';
import { checkSchema, serviceSchema } from '../../../compat/config/schema-service.ts';
import { unknownField } from '../../../compat/wire/body-shape.ts';
import { agentService } from '../../../compat/wire/catalog-shapes.ts';

const everyKeyOf = ({ shape }: { readonly shape: object }): object =>
  Object.fromEntries(Object.keys(shape).map((key) => [key, '']));

test('the API knows every key that `services register` sends from a file', () => {
  const body = registrationOf({
    ...everyKeyOf(serviceSchema),
    weights: {},
    check: { ...everyKeyOf(checkSchema), partition: 'default' },
    checks: [],
    namespace: 'default',
    proxy: { ...everyKeyOf(serviceSchema.shape.proxy.def.innerType), expose: { checks: true, port: 1 } },
  });
  expect(unknownField(body, agentService)).toBeUndefined();
});
