import { describe, expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import type { LogEntry } from '../../src/crdt/log-entry.ts';
import { must } from '../../src/kernel/assert.ts';
import { decodeMessage, encodeMessage, type Message } from '../../src/node/message.ts';
import { isForwardable, sizeProblem } from '../../src/node/requests/command-schema.ts';
import type { Command, CommandOutcome } from '../../src/state/command.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { Row } from '../../src/state/store.ts';
import { encodeKv } from '../../src/state/values.ts';
import { commandBytesMax, nameCharsMax } from '../../src/state/write-limits.ts';
import { Gateway, originOf } from './fleet.ts';
import { GroupFleet } from './group-fleet.ts';
import { bytes, check, kvOp, put, register, serviceOf } from './machine.ts';
import { preparations, samples } from './sample-commands.ts';

const MiB = 1024 * 1024;
/** The longest message of a stream between gateways. */
const frameBytesMax = 72 * MiB;
const nodeId = '00000000-0000-4000-8000-000000000099';
const position = { origin: originOf('a', 0), seq: 1 };

/** A message as its receiver gets it. @throws if the receiver would drop it */
function sent<T extends Message>(message: T): T {
  const raw = encodeMessage(message);
  expect(raw.length).toBeLessThanOrEqual(frameBytesMax);
  return decodeMessage(raw) as T;
}

function sentEntry(entry: LogEntry): LogEntry {
  const { origin } = entry;
  const body = {
    kind: 'dots',
    tag: 1,
    lead: false,
    origin,
    nodeId: null,
    dots: [entry],
    context: [],
  } as const;
  return { ...sent({ family: 'replication', body }).body.dots[0], origin };
}

/** Brings the owner's log to a new gateway through the codec, and checks that it has the same registers then. */
function expectReplicated(owner: Gateway): void {
  const peer = new Gateway('b');
  for (const entry of owner.entriesFor(peer).toReversed()) peer.merge(sentEntry(entry), owner);
  const [ours, theirs] = [[...owner.rows()], [...peer.rows()]];
  const differing = ours.filter((row, at) => !isSame(row, theirs[at])).map(({ key }) => key.slice(0, 40));
  expect([differing, theirs.length]).toEqual([[], ours.length]);
}

const none = new Uint8Array();
const isSame = (a: Row, b: Row | undefined): boolean =>
  a.key === b?.key && Buffer.compare(a.value ?? none, b.value ?? none) === 0;

function prepared(): Gateway {
  const owner = new Gateway('a').found();
  for (const command of preparations) expect(owner.do(command).kind).not.toBe('refused');
  return owner;
}

/** Forwards a command if its encoding allows that, decides it, and replicates what it wrote. Returns the outcome. */
function expectDecodable(command: Command): CommandOutcome {
  const owner = prepared();
  const before = owner.replica.headSeq;
  const isForwarded = isForwardable(command) && sizeProblem(command) === undefined;
  if (isForwarded)
    sent({
      family: 'rpc',
      body: { kind: 'forward', id: 1, from: nodeId, after: position, waitMs: 1, command },
    });
  const outcome = owner.do(command);
  if (isForwarded) sent({ family: 'rpc', body: { kind: 'forward-reply', id: 1, outcome, position } });
  if (outcome.kind === 'refused') expect(owner.replica.headSeq).toBe(before);
  const longest = Math.max(...[...owner.rows()].map(({ key, ix }) => Math.max(key.length, ix?.length ?? 0)));
  expect(longest).toBeLessThanOrEqual(nameCharsMax);
  expectReplicated(owner);
  return outcome;
}

type Path = readonly string[];

/** Fields that choose among fixed words, or that only the gateway fills. */
const fixed = new Set(['kind', 'verb', 'op', 'of', 'phase', 'table', 'by', 'behavior', 'legacyType']);
const ownNumbers = new Set(['generation', 'stamp', 'born', 'timeline']);

function fieldsOf(value: unknown, path: Path = []): readonly Path[] {
  const name = path.at(-1) ?? '';
  if (fixed.has(name) || ownNumbers.has(name) || value === null) return [];
  if (typeof value !== 'object' || value instanceof Uint8Array) return [path];
  const inner = Object.entries(value).flatMap(([key, each]) => fieldsOf(each, [...path, key]));
  return Array.isArray(value) || name === 'meta' ? [path, ...inner] : inner;
}

function changed<T>(value: T, [name, ...rest]: Path, change: (field: unknown) => unknown): T {
  if (name === undefined) return change(value) as T;
  const copy = (Array.isArray(value) ? [...value] : { ...value }) as Record<string, unknown>;
  copy[name] = changed(copy[name], rest, change);
  return copy as T;
}

/** At and past the bounds of the owner and of the codec. */
const lengths = [1025, nameCharsMax, nameCharsMax + 1, 65_537, MiB + 1];
const oddities = lengths.length;

/** The nth extreme value of a field. `İ` doubles its length in lower case, in which the catalog's names are stored. */
function extreme(field: unknown, n: number, letter = 'k'): unknown {
  if (typeof field === 'string') return field.padEnd(must(lengths[n]), letter);
  if (typeof field === 'number') return [-1, 0.5, 2 ** 53, Number.NaN, Infinity][n];
  if (typeof field === 'bigint') return [0n, 2n ** 53n, 2n ** 63n, 2n ** 64n - 1n, 1n][n];
  if (field instanceof Uint8Array) return field;
  if (Array.isArray(field))
    return Array.from({ length: field.length && must([0, 65, 129, 1025, 2][n]) }, () => field[0]);
  if (typeof field !== 'object') return field;
  return Object.fromEntries([[n === 0 ? '__proto__' : 'k'.repeat(must(lengths[n])), 'v']]);
}

describe('every other gateway can decode and store what an owner accepts', () => {
  test('the samples are accepted as they are, but for those whose object does not exist', () => {
    const refused = Object.values(samples).filter((sample) =>
      /^(refused|not-owned)$/.test(expectDecodable(sample).kind),
    );
    expect(refused.map(({ kind }) => kind)).toEqual([
      'prepared-query-delete',
      'group-dissolve',
      'group-resize',
      'migration-forget',
    ]);
  });

  test.each(Object.entries(samples))('%s, with each field at and past its bounds', (_, sample) => {
    const paths = fieldsOf(sample);
    expect(paths).not.toEqual([]);
    for (const path of paths)
      for (let n = 0; n < oddities; n++) {
        try {
          expectDecodable(changed(sample, path, (field) => extreme(field, n)));
        } catch (cause) {
          throw new Error(`with value ${n} of ${path.join('.')}`, { cause });
        }
      }
  });

  test('any command, with several such fields and letters of any width', async () => {
    const commands = fc.constantFrom(...Object.values(samples)).chain((sample) => {
      const leaves = fieldsOf(sample).filter(
        (path) =>
          !fieldsOf(sample).some(
            ({ length }, at, all) => length > path.length && path.every((name, i) => all[at]?.[i] === name),
          ),
      );
      const change = fc.tuple(
        fc.constantFrom(...leaves),
        fc.nat(oddities - 1),
        fc.constantFrom('k', '€', 'İ'),
      );
      return fc.tuple(fc.constant(sample), fc.array(change, { maxLength: 4 }));
    });
    await fc.assert(
      fc.property(commands, ([sample, changes]) => {
        let command = sample;
        for (const [path, n, letter] of changes)
          command = changed(command, path, (field) => extreme(field, n, letter));
        expect(() => expectDecodable(command)).not.toThrow();
      }),
      { numRuns: 150 },
    );
  });

  test('a name at the limit is accepted, and a longer one is refused with the limit', () => {
    const [longest, tooLong] = ['€'.repeat(nameCharsMax), 'k'.repeat(nameCharsMax + 1)];
    const refusal = { kind: 'refused', status: 413, message: expect.stringContaining('65000 characters') };
    expect(expectDecodable(put(longest, 'v'))).toMatchObject({ applied: true });
    expect(expectDecodable(put(tooLong, 'v'))).toEqual(refusal);
    expect(expectDecodable({ kind: 'txn', ops: [kvOp('set', 'first'), kvOp('set', tooLong)] })).toEqual(
      refusal,
    );
    expect(expectDecodable({ ...register('n2'), service: { ...serviceOf('n2'), id: longest } })).toEqual(
      refusal,
    );
  });

  test('a value or a registration that would not fit into a message is refused', () => {
    const refusal = { kind: 'refused', status: 413, message: expect.stringContaining('32 MiB') };
    const value = new Uint8Array(commandBytesMax + 1);
    expect(expectDecodable({ kind: 'kv-put', key: 'k', flags: 0n, value, mode: { kind: 'plain' } })).toEqual(
      refusal,
    );
    // Each check repeats the tags of its service.
    const checks = Array.from({ length: 100 }, (_, n) => ({
      ...check('n2', `c${n}`, 'passing'),
      serviceId: 's',
    }));
    const service = { ...serviceOf('n2'), tags: ['t'.repeat(MiB)] };
    expect(expectDecodable({ ...register('n2', checks), service })).toEqual(refusal);
  });

  test('a session ends although its locked values do not fit into one message', () => {
    const owner = prepared();
    const { id } = samples['session-destroy'] as { readonly id: string };
    const value = new Uint8Array(8 * MiB);
    for (let n = 0; n < 10; n++)
      owner.do({ kind: 'kv-put', key: `l${n}`, flags: 0n, value, mode: { kind: 'acquire', session: id } });
    expect(owner.do({ kind: 'session-destroy', id }).kind).toBe('session');
    expect(owner.store.keysByIndex(Kind.kv, id)).toEqual([]);
    expectReplicated(owner);
  });
});

describe('a key with a longer name, which release 0.9 has stored', () => {
  const long = 'k'.repeat(70_000);
  const stored = (): Gateway => {
    const owner = new Gateway('a').found();
    const value = encodeKv({ flags: 0n, lockIndex: 0, session: '', value: bytes('1') });
    owner.transact((replica) => replica.write(owner.now, (scope) => void scope.put(Kind.kv, long, value)));
    owner.do(put('later', '2'));
    return owner;
  };

  test('reaches the other gateways, and so do later writes', () => {
    const owner = stored();
    expect([owner.text(long), owner.text('later')]).toEqual(['1', '2']);
    expectReplicated(owner);
  });

  test('can be changed and deleted', () => {
    const owner = stored();
    expect(owner.do(put(long, '3'))).toMatchObject({ applied: true });
    expect(owner.do({ kind: 'kv-delete', key: long })).toMatchObject({ applied: true });
    expect(owner.text(long)).toBeUndefined();
    expectReplicated(owner);
  });
});

test('a group takes a lock on the longest name, ends its session, and refuses a longer name', async () => {
  const { quiet, leader } = await GroupFleet.start();
  const asked = quiet.at(3);
  const session = { ...(samples['session-create'] as Extract<Command, { kind: 'session-create' }>).session };
  await quiet.do(asked, must(preparations[0]));
  await quiet.do(asked, { kind: 'session-create', session });
  const lock = (chars: number): Promise<CommandOutcome> =>
    quiet.do(asked, put('k'.repeat(chars), 'v', { kind: 'acquire', session: session.id }));
  expect(await lock(nameCharsMax)).toMatchObject({ applied: true });
  expect(await lock(nameCharsMax + 1)).toMatchObject({ kind: 'refused', status: 413 });
  expect(await quiet.do(asked, { kind: 'session-destroy', id: session.id })).toMatchObject({
    kind: 'session',
  });
  await quiet.until(() => leader.store.get(Kind.kv, 'k'.repeat(nameCharsMax))?.ix === null);
  expect(await quiet.do(asked, put('k', '1'))).toMatchObject({ applied: true });
});
