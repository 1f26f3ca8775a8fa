import { describe, expect, test } from '@jest/globals';
import { SourceVersions } from '../../../../../migration/report/shadow/versions/source-versions.ts';

describe('the staleness of a read', () => {
  test('is zero where the read began before the newer version was acknowledged', () => {
    const seen = new SourceVersions(0);
    seen.saw('k', 8, 500, 500, true);
    expect(seen.staleness('k', 5, 400)).toEqual({ lowMs: 0, highMs: 0, versionsBehind: 0 });
    expect(seen.staleness('k', 8, 600)).toEqual({ lowMs: 0, highMs: 0, versionsBehind: 0 });
    expect(seen.staleness('other', 5, 400)).toBeUndefined();
  });

  test('has an upper bound where the newer version was only seen after the read', () => {
    const seen = new SourceVersions(0);
    seen.hadNothingAbove(6, 300);
    seen.hadNothingAbove(20, 350);
    seen.saw('k', 8, 450, 460, false);
    expect(seen.staleness('k', 5, 400)).toEqual({ lowMs: 0, highMs: 100, versionsBehind: 0 });
  });

  test("counts from a rollback, and not from the gateway's start", () => {
    const seen = new SourceVersions(0);
    seen.clear(74_000);
    seen.saw('k', 8, 74_250, 74_260, false);
    expect(seen.staleness('k', 5, 74_200)).toEqual({ lowMs: 0, highMs: 200, versionsBehind: 0 });
  });

  test('is exact for acknowledged writes, and counts the versions between', () => {
    const seen = new SourceVersions(0);
    seen.saw('k', 5, 100, 100, true);
    seen.saw('k', 8, 200, 200, true);
    seen.saw('k', 9, 300, 300, true);
    expect(seen.staleness('k', 5, 450)).toEqual({ lowMs: 250, highMs: 250, versionsBehind: 2 });
  });
});
