import { describe, expect, test } from '@jest/globals';
import { Kind } from '../../src/state/kinds.ts';
import type { Row } from '../../src/state/store.ts';
import { touchedTopics } from '../../src/state/topics.ts';
import { catalogKey } from '../../src/state/catalog/key.ts';
import { encodeValue } from '../../src/state/values.ts';
import { check } from '../node/machine.ts';
import { rowOf } from '../support/store-model.ts';

function touched(before: Row | undefined, after: Row): readonly string[] {
  const topics = new Set<string>();
  touchedTopics(before, after, topics);
  return [...topics].toSorted();
}

function checkRow(status: string, ix: string | null): Row {
  const value = encodeValue(check('N1', 'c', status));
  return rowOf({ kind: Kind.check, key: catalogKey('N1', 'c'), value, ix });
}

describe('topics that a change touches', () => {
  test('a key: its own topic', () => {
    expect(touched(undefined, rowOf({ key: 'A/b' }))).toEqual(['k/A/b']);
  });

  test('a node: all nodes, the node, and its node level, under the lower-case name', () => {
    const row = rowOf({ kind: Kind.node, key: catalogKey('N1') });
    expect(touched(undefined, row)).toEqual(['node-level/n1', 'node/n1', 'nodes']);
  });

  test('a renamed service: the old name and the new one', () => {
    const key = catalogKey('n1', 'Id');
    const before = rowOf({ kind: Kind.service, key, ix: 'old' });
    expect(touched(before, rowOf({ kind: Kind.service, key, ix: 'new' }))).toEqual([
      'node/n1',
      'service/new',
      'service/old',
      'services',
    ]);
  });

  test('a check: its old and new status, and its service or the node level', () => {
    expect(touched(checkRow('passing', null), checkRow('critical', 'web'))).toEqual([
      'checks',
      'checks/critical',
      'checks/passing',
      'node-level/n1',
      'node/n1',
      'service/web',
    ]);
  });

  test('a deleted check: its last status', () => {
    const gone = { ...checkRow('warning', null), value: null };
    expect(touched(checkRow('warning', null), gone)).toContain('checks/warning');
  });

  test('a session: all sessions, the session, and those of its node', () => {
    const row = rowOf({ kind: Kind.session, key: 'id', ix: 'n1' });
    expect(touched(undefined, row)).toEqual(['session/id', 'sessions', 'sessions-of/n1']);
  });

  test('registers of this gateway alone: none', () => {
    for (const kind of [
      Kind.lockDelay,
      Kind.indexFloor,
      Kind.agentService,
      Kind.agentCheck,
      Kind.copyProgress,
    ]) {
      expect(touched(undefined, rowOf({ kind, key: 'x' }))).toEqual([]);
    }
  });
});
