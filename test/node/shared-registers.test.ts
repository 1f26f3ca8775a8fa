import { describe, expect, test } from '@jest/globals';
import type { ReplicatedRecord } from '../../src/crdt/log-entry.ts';
import { must } from '../../src/kernel/assert.ts';
import { aclKey } from '../../src/state/acl/values.ts';
import { Kind, ownNodeTerm } from '../../src/state/kinds.ts';
import { catalogKey } from '../../src/state/catalog/key.ts';
import { encodeKv, encodeValue } from '../../src/state/values.ts';
import { Gateway } from './fleet.ts';
import { bytes, check, startUs } from './machine.ts';

const id = '00000000-0000-4000-8000-000000000001';
const version = { term: 1, timeline: 0, stamp: startUs + 2, born: startUs + 2, ix: null };

function twin(node: string): ReplicatedRecord {
  const terms = { lockDelayNs: 0, behavior: 'release', ttl: '', nodeChecks: [], serviceChecks: null };
  const value = encodeValue({ id, name: '', node, ...terms, paired: true });
  return { ...version, kind: Kind.session, key: id, ix: node, value };
}

function health(output: string): ReplicatedRecord {
  const value = encodeValue({ ...check('host', 'serfHealth', 'critical'), output });
  return { ...version, term: ownNodeTerm, kind: Kind.check, key: catalogKey('host', 'serfHealth'), value };
}

function policy(name: string): ReplicatedRecord {
  const value = encodeValue({ id, name, description: '', rules: '', datacenters: [] });
  return { ...version, kind: Kind.acl, key: aclKey('policy', id), value };
}

function copy(text: string): ReplicatedRecord {
  const value = encodeKv({ flags: 0n, lockIndex: 0, session: '', value: bytes(text) });
  return { ...version, term: 0, stamp: 42, born: 42, kind: Kind.kv, key: 'k', value };
}

/** Two gateways merge the records in opposite orders. */
function merged(records: readonly ReplicatedRecord[], writers = ['a', 'b']): readonly [Gateway, Gateway] {
  const founder = new Gateway('founder').found();
  const readers = [new Gateway('c'), new Gateway('d')] as const;
  for (const [first, reader] of readers.entries()) {
    reader.pull(founder);
    for (const at of [first, 1 - first]) {
      const writer = new Gateway(must(writers[at]));
      reader.merge({ origin: writer.replica.origin, seq: at + 1, records: [must(records[at])] }, writer);
    }
  }
  expect(readers[0].state()).toEqual(readers[1].state());
  return readers;
}

const reasonsAt = ({ store }: Gateway): readonly string[] =>
  store.setAside('quarantine', 0, 10).map(({ why }) => why);

describe('two values with one stamp', () => {
  test.each([
    ['two twins of a session', twin('a'), twin('b')],
    ['a twin and its end', twin('a'), { ...twin('b'), value: null }],
    ["a host's health", health('a'), health('b')],
    ['a policy', policy('a'), policy('b')],
  ])('are ordered alike everywhere, and are no fork: %s', (_, ...records) => {
    for (const { store } of merged(records)) expect(store.setAside('quarantine', 0, 10)).toEqual([]);
  });

  test.each([
    ['one gateway wrote both', [twin('a'), twin('b')], ['a', 'a']],
    ['both are copies of one index of Consul', [copy('a'), copy('b')], ['a', 'b']],
  ])('are a fork, also after a restart, if %s', (_, records, writers) => {
    for (const gateway of merged(records, writers)) {
      gateway.restarted();
      expect(reasonsAt(gateway)).toEqual(['forked']);
    }
  });
});

test('a fork is still reported after its register was rewritten, and the gateway restarted', () => {
  const [gateway] = merged([twin('a'), twin('b')], ['a', 'a']);
  const writer = new Gateway('a');
  gateway.merge(
    { origin: writer.replica.origin, seq: 3, records: [{ ...twin('c'), stamp: version.stamp + 2 }] },
    writer,
  );
  expect(gateway.store.get(Kind.session, id)?.ix).toBe('c');
  gateway.restarted();
  expect(reasonsAt(gateway)).toEqual(['forked']);
});
