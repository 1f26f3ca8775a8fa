import { describe, expect, test } from '@jest/globals';
import { WriteRecord } from './write-record.ts';

describe('a record of writes', () => {
  test('finds keys that were lost, came back, or were never written', () => {
    const record = new WriteRecord();
    record.begin('a/own/kept', '1').acknowledged();
    record.begin('a/own/lost', '1').acknowledged();
    const removed = record.begin('a/own/removed', '1');
    removed.acknowledged();
    record.begin('a/own/removed', null).acknowledged();
    const found = new Map([
      ['a/own/kept', '1'],
      ['a/own/removed', '1'],
      ['a/own/new', '1'],
    ]);
    expect(record.judge('here', found)).toEqual([
      'here: a/own/lost is null, must be "1"',
      'here: a/own/removed is "1", must be null',
      'here: a/own/new was never written',
    ]);
  });

  test('accepts both outcomes of a write without an answer, and not the value of a refused one', () => {
    const record = new WriteRecord();
    record.begin('k', '1').acknowledged();
    record.begin('k', '2').unknown();
    record.begin('r', '1').refused();
    expect(record.judge('', new Map([['k', '1']]))).toEqual([]);
    expect(record.judge('', new Map([['k', '2']]))).toEqual([]);
    expect(record.judge('', new Map([['k', '3']]))).toHaveLength(1);
    expect(
      record.judge(
        '',
        new Map([
          ['k', '1'],
          ['r', '1'],
        ]),
      ),
    ).toHaveLength(1);
  });

  test('finds a lost write by a read, though a later write takes its place', () => {
    const record = new WriteRecord();
    record.read('here', 'k', null);
    record.begin('k', '1').acknowledged();
    record.read('here', 'k', null);
    record.begin('k', '2').acknowledged();
    expect(record.problems).toEqual(['here: k is null, must be "1"']);
  });

  test('bounds a counter, and finds a number that was given out twice', () => {
    const record = new WriteRecord();
    record.increment('c', 1)('applied');
    record.increment('c', 2)('unknown');
    record.increment('c', 2)('not-applied');
    expect(record.judge('', new Map([['c', '0']]))).toHaveLength(1);
    expect(record.judge('', new Map([['c', '2']]))).toEqual([]);
    expect(record.judge('', new Map([['c', '3']]))).toHaveLength(1);
    record.increment('c', 1)('applied');
    expect(record.problems).toEqual(['c was counted to 1 twice']);
  });

  test('expects what a restore brought back, and accepts both outcomes of writes during it', () => {
    const record = new WriteRecord();
    record.begin('k', '1').acknowledged();
    const snapshot = record.snapshot();
    record.begin('k', '2').acknowledged();
    record.begin('new', '1').acknowledged();
    const before = record.begin('during', '1');
    record.beginRestore();
    expect(before.acknowledged()).toBe(false);
    record.endRestore(snapshot);
    expect(record.judge('', new Map([['k', '1']]))).toEqual([]);
    expect(
      record.judge(
        '',
        new Map([
          ['k', '1'],
          ['during', '1'],
        ]),
      ),
    ).toEqual([]);
    expect(record.judge('', new Map([['k', '2']]))).toEqual([': k is "2", must be "1"']);
    expect(
      record.judge(
        '',
        new Map([
          ['k', '1'],
          ['new', '1'],
        ]),
      ),
    ).toHaveLength(1);
    record.begin('k', '3').acknowledged();
    expect(record.judge('', new Map([['k', '1']]))).toHaveLength(1);
  });

  test('finds a group of keys of which one is older', () => {
    const group = ['a', 'b', 'c'].map((name) => [`p/group/1/${name}`, name === 'c' ? '1' : '2'] as const);
    expect(new WriteRecord().judge('here', new Map(group))).toEqual(['here: p/group/1/ is torn']);
  });
});
