import { expect, test } from '@jest/globals';
import { parseSource } from '../../../compat/config/config-sources.ts';

const text = String.raw`{ "tags": ["a,]", "b\",}" , ], "meta": { "x": "y",
}, }`;

test('JSON in a .hcl file may have trailing commas, and its texts stay as they are', () => {
  const value = { tags: ['a,]', 'b",}'], meta: { x: 'y' } };
  expect(parseSource({ name: 'a.hcl', format: 'hcl', text })).toEqual({ ok: true, value });
});

test('a .json file may not, as at Consul', () => {
  expect(parseSource({ name: 'a.json', format: 'json', text }).ok).toBe(false);
});
