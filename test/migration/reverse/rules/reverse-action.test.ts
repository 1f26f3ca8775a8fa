import { describe, expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import {
  judge,
  type Content,
  type Known,
  type SourceContent,
} from '../../../../migration/reverse/rules/reverse-action.ts';

const text = (value: string): Content => ({ value: Buffer.from(value), flags: 0n });
const at = (value: string, modifyIndex: number): SourceContent => ({ ...text(value), modifyIndex });
const known = (more: Partial<Known> = {}): Known => ({
  baseline: 100,
  written: undefined,
  untouched: false,
  unknown: false,
  uncopied: false,
  ...more,
});

describe('a key that is to be replicated back', () => {
  test('is written over what Consul had when the authority moved', () => {
    expect(judge(text('new'), at('old', 99), known())).toEqual({ kind: 'write', index: 99 });
  });

  test('is written over what was copied there before', () => {
    expect(judge(text('new'), at('old', 140), known({ written: 140 }))).toEqual({
      kind: 'write',
      index: 140,
    });
  });

  test('is written where Consul lacks it', () => {
    expect(judge(text('new'), null, known())).toEqual({ kind: 'write', index: 0 });
  });

  test('is removed where it was deleted here', () => {
    expect(judge(null, at('old', 99), known())).toEqual({ kind: 'delete', index: 99 });
  });

  test.each([
    ['changed', text('new'), at('theirs', 150), known({ written: 140 })],
    ['changed', text('new'), at('theirs', 150), known({ untouched: true })],
    ['created', null, at('theirs', 150), known()],
    ['created', null, at('theirs', 150), known({ written: 0 })],
    ['deleted', text('new'), null, known({ written: 140 })],
    ['deleted', text('old'), null, known({ untouched: true })],
  ])('is contested where somebody %s it at Consul', (why, here, there, facts) => {
    expect(judge(here, there, facts)).toEqual({ kind: 'contested', why });
  });

  test.each([
    ['the gateways never had it', null, known({ unknown: true }), 'contested'],
    ['the gateways have only an older copy', text('older'), known({ untouched: true }), 'contested'],
    ['the gateways have only an older deletion', null, known({ untouched: true }), 'contested'],
    ['it cannot be copied', null, known({ unknown: true, uncopied: true }), 'uncopied'],
    [
      'its last value cannot be copied',
      text('older'),
      known({ untouched: true, uncopied: true }),
      'uncopied',
    ],
  ])('stays at Consul where %s', (_, here, facts, kind) => {
    expect(judge(here, at('theirs', 99), facts)).toMatchObject({ kind });
  });

  test('is removed without a tombstone where it was replicated before, so it was here', () => {
    expect(judge(null, at('ours', 140), known({ unknown: true, written: 140 }))).toEqual({
      kind: 'delete',
      index: 140,
    });
  });

  const content = fc.option(
    fc.constantFrom('a', 'b').map((value) => text(value)),
    { nil: null },
  );
  const there = fc.option(
    fc.record({ value: fc.constantFrom('a', 'b'), index: fc.integer({ min: 1, max: 200 }) }),
    { nil: null },
  );
  const facts = fc.record({
    baseline: fc.integer({ min: 0, max: 200 }),
    written: fc.option(fc.integer({ min: 0, max: 200 }), { nil: undefined }),
    untouched: fc.boolean(),
    unknown: fc.boolean(),
    uncopied: fc.boolean(),
  });

  test('never replaces a write of somebody else, and is not written where nothing changes', async () => {
    await fc.assert(
      fc.property(content, there, facts, (here, found, about) => {
        const theirs = found === null ? null : at(found.value, found.index);
        const verdict = judge(here, theirs, about);
        const equal =
          (here === null && theirs === null) ||
          (here !== null && theirs !== null && Buffer.compare(here.value, theirs.value) === 0);
        expect(verdict.kind === 'same').toBe(equal);
        if (verdict.kind !== 'write' && verdict.kind !== 'delete') return;
        expect(verdict.index).toBe(theirs?.modifyIndex ?? 0);
        if (theirs === null) return;
        expect(about.written === undefined ? theirs.modifyIndex <= about.baseline : true).toBe(true);
        expect(about.written === undefined || theirs.modifyIndex === about.written).toBe(true);
      }),
    );
  });
});
