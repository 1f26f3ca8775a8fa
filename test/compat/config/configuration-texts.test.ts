import { describe, expect, test } from '@jest/globals';
import { fragmentSchema } from '../../../compat/config/config-schema.ts';
import { reloadableKeys } from '../../../compat/config/reload.ts';
import { keysOf } from '../../../compat/config/schema-keys.ts';
import { keyTexts } from '../../../scripts/configuration-texts.ts';

const keys = keysOf(fragmentSchema);
const meant = keys.filter(({ ignored }) => !ignored).map(({ name }) => name);

describe('the documentation of the configuration keys', () => {
  test('every key that has an effect is documented, and no other', () => {
    expect(Object.keys(keyTexts).toSorted()).toEqual(meant.toSorted());
    for (const [meaning] of Object.values(keyTexts)) expect(meaning).toMatch(/\.$|:$|see below\.$/);
  });

  test('the keys that are marked as reloadable exist', () => {
    for (const key of reloadableKeys) {
      expect(meant.some((name) => name === key || name.startsWith(`${key}.`))).toBe(true);
    }
  });
});
