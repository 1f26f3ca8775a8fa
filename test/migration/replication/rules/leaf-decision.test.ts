import { describe, expect, test } from '@jest/globals';
import {
  decideLeaf,
  decideProof,
  type LeafAnswer,
  type LeafDecision,
} from '../../../../migration/replication/rules/leaf-decision.ts';
import type { Stored, Listed } from '../../../../migration/replication/rules/stored.ts';

function stored(key: string, stamp: number, more: Partial<Stored> = {}): Stored {
  return {
    key,
    term: 0,
    timeline: 1,
    stamp,
    deleted: false,
    digest: `${key}@${stamp}`,
    storedAt: 0,
    ...more,
  };
}

function item(key: string, stamp: number, digest = `${key}@${stamp}`): Listed {
  return { key, stamp, digest };
}

function answer(items: readonly Listed[], more: Partial<LeafAnswer> = {}): LeafAnswer {
  return {
    timeline: 1,
    askedAt: 1,
    index: 100,
    knownLeader: true,
    filtered: false,
    indexIsTable: false,
    items,
    ...more,
  };
}

function decide(registers: readonly Stored[], of: LeafAnswer, proveEveryAbsence = false): LeafDecision {
  return decideLeaf({ timeline: 1, termOf: () => 0, stored: registers, answer: of, proveEveryAbsence });
}

describe('the decision about one leaf', () => {
  test('writes new and newer keys, and leaves equal ones', () => {
    expect(
      decide([stored('a', 5), stored('b', 6)], answer([item('a', 5), item('b', 9), item('c', 7)])),
    ).toMatchObject({
      kind: 'plan',
      upserts: ['b', 'c'],
      unchanged: ['a'],
      tombstones: [],
      proofs: [],
    });
  });

  test('deletes a missing key at the index of the list, where that is not below the stored stamp', () => {
    expect(decide([stored('a', 100)], answer([]))).toMatchObject({ tombstones: [{ key: 'a', stamp: 100 }] });
  });

  test('asks for a missing key by itself, where its stored stamp is above the index', () => {
    expect(decide([stored('a', 101)], answer([]))).toMatchObject({ tombstones: [], proofs: ['a'] });
  });

  test('takes the same for a fork at the empty prefix, which has the index of all keys', () => {
    const decision = decide([stored('a', 101)], answer([], { indexIsTable: true }));
    expect(decision).toMatchObject({ kind: 'fork', evidence: [{ why: 'absent-under-lower-index' }] });
  });

  test.each([
    ['no-index', { index: null }],
    ['no-leader', { knownLeader: false }],
    ['filtered-by-acl', { filtered: true }],
  ] as const)('an answer that cannot be believed deletes nothing and still upserts: %s', (why, trust) => {
    expect(decide([stored('a', 5)], answer([item('b', 7)], trust))).toMatchObject({
      kind: 'plan',
      upserts: ['b'],
      tombstones: [],
      proofs: [],
      absenceIgnored: why,
    });
  });

  test('asks for every missing key by itself where Consul has ACLs', () => {
    expect(decide([stored('a', 5)], answer([]), true)).toMatchObject({ tombstones: [], proofs: ['a'] });
  });

  test('neither deletes a tombstone again nor revives it by an older entry', () => {
    expect(decide([stored('a', 50, { deleted: true })], answer([]))).toMatchObject({
      tombstones: [],
      proofs: [],
    });
    const late = answer([item('a', 40)], { askedAt: 0 });
    expect(decide([stored('a', 50, { deleted: true })], late)).toMatchObject({
      upserts: [],
      unchanged: ['a'],
    });
  });

  test.each([
    ['lower-index', stored('a', 9), item('a', 8)],
    ['same-index-other-bytes', stored('a', 9), item('a', 9, 'other')],
    ['same-index-was-deleted', stored('a', 9, { deleted: true }), item('a', 9)],
  ] as const)('a source that contradicts itself has forked: %s', (why, register, listed) => {
    expect(decide([register], answer([listed]))).toMatchObject({ kind: 'fork', evidence: [{ why }] });
  });

  test('takes no answer for a fork that was asked for before the stored state was stored', () => {
    const early = answer([item('a', 8)], { askedAt: 3 });
    expect(decide([stored('a', 9, { storedAt: 3 })], early)).toMatchObject({
      kind: 'plan',
      unchanged: ['a'],
    });
  });

  test('concludes nothing from an answer of an earlier timeline', () => {
    expect(decide([], answer([item('a', 1)], { timeline: 0 }))).toEqual({ kind: 'outdated' });
  });

  test('replaces or deletes what is stored of an earlier timeline, whatever the indexes', () => {
    const old = [stored('a', 900, { timeline: 0 }), stored('b', 901, { timeline: 0 })];
    expect(decide(old, answer([item('a', 3)], { indexIsTable: true }))).toMatchObject({
      upserts: ['a'],
      tombstones: [{ key: 'b', stamp: 100 }],
    });
  });

  test('keeps what the fleet’s clients wrote, whether or not Consul has the key', () => {
    const own = [stored('a', 5, { term: 1 }), stored('b', 5, { term: 1 })];
    expect(decide(own, answer([item('a', 900)]))).toMatchObject({
      upserts: [],
      kept: ['a'],
      tombstones: [],
      proofs: [],
    });
  });
});

describe('the decision about a read of one key', () => {
  const trust = { timeline: 1, askedAt: 1, knownLeader: true, filtered: false };

  test('deletes after a 404 at the stored stamp or above, and takes one below it for a fork', () => {
    expect(decideProof(1, 0, stored('a', 9), { ...trust, index: 12, item: null })).toEqual({
      kind: 'tombstone',
      stamp: 12,
    });
    expect(decideProof(1, 0, stored('a', 9), { ...trust, index: 8, item: null })).toMatchObject({
      kind: 'fork',
    });
  });

  test('asks again after a 404 below a stamp that was stored after the request', () => {
    const later = stored('a', 9, { storedAt: 2 });
    expect(decideProof(1, 0, later, { ...trust, index: 8, item: null })).toEqual({ kind: 'unproved' });
  });

  test('concludes nothing from a 404 without an index or a leader', () => {
    expect(decideProof(1, 0, stored('a', 9), { ...trust, index: null, item: null })).toEqual({
      kind: 'unproved',
    });
    expect(
      decideProof(1, 0, stored('a', 9), { ...trust, knownLeader: false, index: 12, item: null }),
    ).toEqual({
      kind: 'unproved',
    });
  });

  test('writes a newer key, and leaves one that is equal to what is stored', () => {
    expect(decideProof(1, 0, stored('a', 9), { ...trust, index: 12, item: item('a', 12) })).toEqual({
      kind: 'upsert',
    });
    expect(decideProof(1, 0, stored('a', 9), { ...trust, index: 9, item: item('a', 9) })).toEqual({
      kind: 'unchanged',
    });
  });
});

describe('in a zone that is lent to Consul', () => {
  const term = 7;
  const trust = { timeline: 1, askedAt: 1, knownLeader: true, filtered: false };
  const lent = (heldTerm: number, stamp: number, deleted = false): Stored => ({
    key: 'a',
    term: heldTerm,
    timeline: 1,
    stamp,
    deleted,
    digest: 'here',
    storedAt: 0,
  });
  const decided = (register: Stored, items: readonly Listed[]): unknown =>
    decideLeaf({
      timeline: 1,
      termOf: () => term,
      stored: [register],
      proveEveryAbsence: false,
      answer: { ...trust, index: 20, indexIsTable: true, items },
    });

  test('a value of an earlier term is older, also with a higher stamp', () => {
    expect(decided(lent(6, 9999), [item('a', 5)])).toMatchObject({ kind: 'plan', upserts: ['a'] });
    expect(decided(lent(6, 9999), [])).toMatchObject({
      kind: 'plan',
      tombstones: [{ key: 'a', stamp: 20 }],
      proofs: [],
    });
    expect(decided(lent(6, 9999, true), [])).toMatchObject({ kind: 'plan', tombstones: [] });
    expect(decideProof(1, term, lent(6, 9999), { ...trust, index: 8, item: null })).toEqual({
      kind: 'tombstone',
      stamp: 8,
    });
  });

  test('values of the same term are compared by version, and contradictions are forks', () => {
    expect(decided(lent(term, 5), [item('a', 6)])).toMatchObject({ upserts: ['a'] });
    expect(decided(lent(term, 9), [item('a', 6)])).toMatchObject({ kind: 'fork' });
    expect(decided(lent(term, 21), [])).toMatchObject({ kind: 'fork' });
  });

  test('a value of a later term is kept', () => {
    expect(decided(lent(8, 1), [item('a', 6)])).toMatchObject({ kind: 'plan', kept: ['a'], upserts: [] });
    expect(decided(lent(8, 1), [])).toMatchObject({ kind: 'plan', tombstones: [], proofs: [] });
    expect(decideProof(1, term, lent(8, 1), { ...trust, index: 8, item: null })).toEqual({ kind: 'kept' });
  });
});
