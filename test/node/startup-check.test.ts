import { beforeEach, describe, expect, test } from '@jest/globals';
import type { OriginId } from '../../src/crdt/log-entry.ts';
import { must } from '../../src/kernel/assert.ts';
import { GatewayMachine } from '../../src/node/gateway-machine.ts';
import type { Effect, Input } from '../../src/node/machine-port.ts';
import { protocolMax, protocolMin } from '../../src/node/protocol.ts';
import { Replica } from '../../src/node/replica/replica.ts';
import { noteLostRows } from '../../src/node/startup/damage.ts';
import { startupMsMax } from '../../src/node/startup/startup-check.ts';
import type { Command, CommandOutcome } from '../../src/state/command.ts';
import { getSession } from '../../src/state/sessions/sessions.ts';
import type { PersistedMember } from '../../src/swim/member.ts';
import { lanProfile } from '../../src/swim/profile.ts';
import { Disk } from '../sim/lib/disk.ts';
import { Kind } from '../../src/state/kinds.ts';
import { kvEntry } from '../../src/state/kv/kv.ts';
import type { Message } from '../../src/node/message.ts';
import { put, register, textOf } from './machine.ts';

// The start of a gateway that had peers before, with whole machines and a virtual network.

const cluster = '0123456789abcdef';

class Node {
  readonly name: string;
  readonly id: string;
  disk = new Disk(true);
  machine: GatewayMachine;
  readonly answers = new Map<number, CommandOutcome>();
  /** What a key was when a consistent read of it was confirmed, by token; undefined: it was not confirmed. */
  readonly reads = new Map<number, string | undefined>();
  readonly notices: string[] = [];
  isUp = true;
  #members = new Map<string, PersistedMember>();
  #incarnation = 0;
  #lives = 0;

  constructor(name: string, net: Net) {
    this.name = name;
    this.id = `00000000-0000-4000-8000-0000000000${name}`;
    this.machine = this.start(net);
  }

  get endpoint() {
    return { address: this.name, port: 8301 };
  }

  start(net: Net): GatewayMachine {
    const life = this.#lives++;
    const replica = new Replica({
      store: this.disk,
      origin: (this.disk.getMeta('origin') ?? `${this.name}${'0'.repeat(30)}`) as OriginId,
      nodeId: this.id,
      nodeName: this.name,
    });
    let minted = 0;
    this.machine = new GatewayMachine({
      replica,
      self: {
        name: this.name,
        id: this.id,
        endpoint: this.endpoint,
        datacenter: 'dc1',
        region: 'eu',
        tags: {},
        protocolMin,
        protocolMax,
      },
      cluster: replica.cluster,
      incarnation: this.#incarnation,
      known: [...this.#members.values()],
      profile: lanProfile,
      random: net.random,
      now: net.now,
      ownerWaitMs: 7000,
      ttlMsOf: (ttl) => Number.parseInt(ttl, 10) * 1000,
      newOrigin: () => `${this.name}${life}${++minted}${'f'.repeat(28)}` as OriginId,
      persist: ({ incarnation, put: kept, remove }) => {
        this.#incarnation = incarnation;
        for (const id of remove) this.#members.delete(id);
        for (const member of kept) this.#members.set(member.facts.id, member);
      },
    });
    this.isUp = true;
    return this.machine;
  }

  text(key: string): string | undefined {
    const row = this.disk.get(Kind.kv, key);
    return textOf(row && kvEntry(row));
  }
}

class Net {
  nowMs = 0;
  readonly nodes: Node[] = [];
  #seed = 1;
  #token = 0;
  readonly #readKeys = new Map<number, string>();
  /** Whether a message is lost. */
  isLost: (from: string, to: string, message: Message) => boolean = () => false;
  #mail: { readonly to: string; readonly input: Input }[] = [];

  get now() {
    return { wallUs: 1_700_000_000_000_000 + this.nowMs * 1000, monoMs: this.nowMs };
  }

  readonly random = (): number => {
    this.#seed = (this.#seed * 48_271) % 0x7fff_ffff;
    return this.#seed / 0x7fff_ffff;
  };

  add(name: string): Node {
    const node = new Node(name, this);
    this.nodes.push(node);
    return node;
  }

  step(node: Node, ...inputs: readonly Input[]): void {
    node.disk.transact(() => {
      for (const input of inputs) node.machine.step(input, this.now);
      node.machine.endBatch(this.now);
    });
    for (const effect of node.machine.takeEffects()) this.#carryOut(node, effect);
  }

  /** Answers the token of the command, under which its outcome will be in `answers`. */
  command(node: Node, command: Command): number {
    this.step(node, { kind: 'command', token: ++this.#token, command });
    return this.#token;
  }

  /** Reads a key consistently; answers the token. */
  read(node: Node, key: string): number {
    const token = ++this.#token;
    this.#readKeys.set(token, key);
    this.step(node, { kind: 'confirm', token, scope: { kind: 'key', key } });
    return token;
  }

  join(node: Node, to: Node): void {
    this.step(node, { kind: 'join', token: ++this.#token, pool: 'lan', endpoints: [to.endpoint] });
  }

  run(ms: number): void {
    for (const endMs = this.nowMs + ms; this.nowMs < endMs; this.nowMs++) {
      const mail = this.#mail;
      this.#mail = [];
      for (const { to, input } of mail) {
        const node = this.nodes.find(({ name, isUp }) => name === to && isUp);
        if (node !== undefined) this.step(node, input);
      }
      for (const node of this.nodes) {
        if (node.isUp && node.machine.nextTickMs <= this.nowMs) this.step(node, { kind: 'tick' });
      }
    }
  }

  #carryOut(node: Node, effect: Effect): void {
    if (effect.kind === 'answer') node.answers.set(effect.token, effect.outcome);
    if (effect.kind === 'notice') node.notices.push(effect.text);
    if (effect.kind === 'confirmed') {
      const isConfirmed = effect.confirmation.kind === 'confirmed';
      const key = this.#readKeys.get(effect.token) ?? '';
      node.reads.set(effect.token, isConfirmed ? node.text(key) : undefined);
    }
    if (effect.kind !== 'send') return;
    const { pool, to, message } = effect;
    if (this.isLost(node.name, to.address, message)) return;
    const { cluster: own } = node.machine;
    this.#mail.push({
      to: to.address,
      input: { kind: 'received', pool, from: node.endpoint, cluster: own, messages: [message] },
    });
  }
}

/** All messages from or to this node. */
function isOf(name: string): Net['isLost'] {
  return (from, to) => from === name || to === name;
}

let net: Net;
let a: Node;
let b: Node;
beforeEach(() => {
  net = new Net();
  a = net.add('aa');
  a.disk.transact(() => a.machine.found(cluster, net.now));
  b = net.add('bb');
  net.join(b, a);
  net.run(2000);
  net.command(a, { kind: 'zone-delegate', prefix: 'given/', toNodeId: b.id });
  net.run(1000);
  net.command(b, put('given/k', 'as owner'));
  net.run(1000);
});

describe('a gateway that starts again', () => {
  test('writes nothing before another one has reported how far it has its log', () => {
    b.start(net);
    const token = net.command(b, put('given/x', '1'));
    expect(b.text('given/x')).toBeUndefined();
    net.run(1000);
    expect(b.answers.get(token)).toMatchObject({ kind: 'kv', applied: true });
    expect([a.text('given/x'), b.text('given/x')]).toEqual(['1', '1']);
    expect(b.notices).toEqual([]);
  });

  test('writes after the stated wait when no other gateway is left, and warns', () => {
    a.isUp = false;
    b.start(net);
    net.run(startupMsMax - 3000);
    const token = net.command(b, put('given/x', '1'));
    net.run(2900);
    expect(b.answers.get(token)).toBeUndefined();
    net.run(200);
    expect(b.answers.get(token)).toMatchObject({ kind: 'kv', applied: true });
    expect(b.notices).toEqual([expect.stringMatching(/^too few other gateways have answered/)]);
  });
});

describe('a session with a TTL of 5 s lasts 10 s from the moment when its gateway takes renewals', () => {
  const id = '00000000-0000-4000-8000-000000000001';

  function createAt(node: Node): void {
    net.command(a, register('host'));
    net.run(1000);
    const terms = { node: 'host', lockDelayNs: 0, nodeChecks: [], serviceChecks: [] };
    const session = { ...terms, id, name: '', ttl: '5s', behavior: 'release' } as const;
    net.command(node, { kind: 'session-create', session });
  }

  function secondsLeftAt(node: Node): number {
    const startMs = net.nowMs;
    while (getSession(node.disk, id) !== undefined && net.nowMs - startMs < 20_000) net.run(100);
    return Math.round((net.nowMs - startMs) / 1000);
  }

  test('at the founder of a datacenter', () => {
    createAt(a);
    expect(secondsLeftAt(a)).toBe(10);
  });

  test('after a start at which no other gateway responded', () => {
    createAt(b);
    a.isUp = false;
    b.start(net);
    net.run(startupMsMax + 100);
    expect(b.machine.isStarting).toBe(false);
    expect(secondsLeftAt(b)).toBe(10);
  });

  test('after a takeover at a gateway that has lost rows', () => {
    createAt(b);
    a.isUp = false;
    b.disk.transact(() => {
      noteLostRows(b.disk, [must(b.disk.get(Kind.kv, 'given/k'))], '');
      b.disk.remove(Kind.kv, 'given/k');
    });
    b.start(net);
    net.run(startupMsMax + 15_000);
    expect(b.machine.isComplete).toBe(false);
    net.command(b, { kind: 'zone-takeover', prefix: '', reason: 'the founder is gone' });
    expect(b.machine.isComplete).toBe(true);
    expect(secondsLeftAt(b)).toBe(10);
  });
});

describe('a gateway that goes on under a new origin because a live one does not report its log', () => {
  let c: Node;
  beforeEach(() => {
    c = net.add('cc');
    net.join(c, a);
    net.run(3000);
    // The last entries of b reach c alone.
    net.isLost = isOf('aa');
    net.command(b, put('given/k', 'the end of the old log'));
    net.run(20);
    expect([a.text('given/k'), c.text('given/k')]).toEqual(['as owner', 'the end of the old log']);
    const { origin } = b.machine.replica;
    b.start(net);
    // Log entries do not reach a, nor does c answer.
    net.isLost = (from, to, { family, body }) =>
      (from === 'cc' && family === 'replication') ||
      (to === 'aa' && family === 'replication' && body.kind !== 'heads' && body.kind !== 'log-ask');
    net.run(7000);
    expect(b.machine.replica.origin).not.toBe(origin);
  });

  test('is not taken for known up to now while the end of its old log is missing', () => {
    net.command(b, put('given/m', 'written after'));
    // Only what is logged under the new origin arrives.
    const { origin } = b.machine.replica;
    net.isLost = (_from, to, { family, body }) =>
      to === 'aa' &&
      family === 'replication' &&
      body.kind !== 'heads' &&
      !(body.kind === 'dots' && body.origin === origin);
    for (let n = 0; n < 20; n++) {
      net.command(b, put('given/m', `written after ${n}`));
      net.run(500);
    }
    expect([a.text('given/k'), a.text('given/m')]).toEqual(['as owner', 'written after 19']);
    expect(a.machine.ageMs(b.id, net.now) ?? Infinity).toBeGreaterThan(10_000);
    net.isLost = () => false;
    net.run(10_000);
    expect(a.text('given/k')).toBe('the end of the old log');
    expect(a.machine.ageMs(b.id, net.now)).toBeLessThan(3000);
  });
});

describe('a gateway restored from a backup', () => {
  describe('whose last entries only one other gateway has', () => {
    let c: Node;
    let backup: number;
    beforeEach(() => {
      c = net.add('cc');
      net.join(c, a);
      net.run(3000);
      backup = b.disk.mark;
      net.isLost = isOf('aa');
      net.command(b, put('given/k', 'only c has it'));
      net.command(b, put('given/l', 'nor has a this'));
      net.run(20);
      expect([a.text('given/k'), c.text('given/k')]).toEqual(['as owner', 'only c has it']);
      b.disk = b.disk.restoredTo(backup);
    });

    test('writes nothing before that gateway has answered', () => {
      // At first only a answers.
      net.isLost = isOf('cc');
      b.start(net);
      net.run(400);
      const token = net.command(b, put('given/m', 'written after'));
      net.run(400);
      expect(b.text('given/m')).toBeUndefined();
      net.isLost = () => false;
      net.run(6000);
      expect(b.answers.get(token)).toMatchObject({ kind: 'kv', applied: true });
      for (const node of [a, b, c]) {
        expect(node.text('given/k')).toBe('only c has it');
        expect(node.text('given/l')).toBe('nor has a this');
        expect(node.text('given/m')).toBe('written after');
      }
      expect(b.notices).toEqual([expect.stringMatching(/restored backup/)]);
    });

    test('lets no gateway read consistently what was overwritten by them', () => {
      const { origin } = b.machine.replica;
      // Of logs, only what b writes under its next origin reaches a.
      net.isLost = (_from, to, { family, body }) =>
        to === 'aa' && family === 'replication' && !(body.kind === 'dots' && body.origin !== origin);
      b.start(net);
      const tokens = new Map([a, b, c].map((node) => [node, [net.read(node, 'given/k')]]));
      for (let n = 0; n < 30; n++) {
        net.run(200);
        for (const [node, reads] of tokens) reads.push(net.read(node, 'given/k'));
      }
      net.isLost = () => false;
      net.run(8000);
      for (const [node, reads] of tokens) reads.push(net.read(node, 'given/k'));
      net.run(1000);
      for (const [node, reads] of tokens) {
        const seen = new Set(reads.map((token) => node.reads.get(token)));
        // A read that waited too long was refused.
        seen.delete(undefined);
        expect([node.name, [...seen]]).toEqual([node.name, ['only c has it']]);
      }
    });

    test('goes on under a new origin when that gateway is alive but does not answer', () => {
      const { origin } = b.machine.replica;
      b.start(net);
      net.isLost = (from, _to, { family }) => from === 'cc' && family === 'replication';
      net.run(6000);
      net.command(b, put('given/m', 'written after'));
      net.isLost = () => false;
      net.run(60_000);
      expect(b.machine.replica.origin).not.toBe(origin);
      for (const node of [a, b, c]) {
        expect(node.text('given/k')).toBe('only c has it');
        expect(node.text('given/m')).toBe('written after');
      }
    });

    test('goes on under a new origin when that gateway comes back and reports reused seqs', () => {
      net.isLost = isOf('cc');
      b.start(net);
      // After this time c counts as failed, and is not waited for.
      net.run(30_000);
      net.command(b, put('given/m', 'under a used number'));
      net.command(b, put('given/n', 'under another one'));
      net.isLost = () => false;
      net.run(30_000);
      expect(b.notices).toEqual([expect.stringMatching(/restored backup/)]);
      for (const node of [a, b, c]) {
        expect(node.text('given/m')).toBe('under a used number');
        expect(node.text('given/n')).toBe('under another one');
      }
    });
  });

  test('does not write in a zone that it delegated after the backup', () => {
    const backup = b.disk.mark;
    net.command(b, { kind: 'zone-delegate', prefix: 'given/', toNodeId: a.id });
    net.run(1000);
    net.command(a, put('given/k', 'of the new owner'));
    net.run(1000);
    b.disk = b.disk.restoredTo(backup);
    b.start(net);
    expect(b.text('given/k')).toBe('as owner');
    // Writes all through its first seconds.
    for (let n = 0; n < 400; n++) {
      net.command(b, put(`given/early-${n}`, 'early'));
      net.run(5);
    }
    net.run(5000);
    expect(b.notices).toEqual([expect.stringMatching(/restored backup/)]);
    for (const { disk } of [a, b]) expect(disk.setAsideCount('conflicts').now).toBe(0);
    const tokens = [...b.answers].filter(([, { kind }]) => kind === 'kv');
    expect(tokens.length).toBeGreaterThan(350);
    for (let n = 0; n < 400; n++)
      expect([n, a.text(`given/early-${n}`)]).toEqual([n, b.text(`given/early-${n}`)]);
    expect([a.text('given/k'), b.text('given/k')]).toEqual(['of the new owner', 'of the new owner']);
  });

  test('logs again, under a new origin, what it wrote before it noticed', () => {
    const backup = b.disk.mark;
    for (let n = 0; n < 5; n++) net.command(b, put(`given/${n}`, 'after the backup'));
    net.run(1000);
    b.disk = b.disk.restoredTo(backup);
    b.start(net);
    // It hears of no other gateway for longer than it waits.
    a.isUp = false;
    net.run(startupMsMax + 1000);
    net.command(b, put('given/alone', 'alone'));
    a.isUp = true;
    net.run(40_000);
    for (const node of [a, b]) {
      expect(node.text('given/alone')).toBe('alone');
      for (let n = 0; n < 5; n++) expect(node.text(`given/${n}`)).toBe('after the backup');
    }
    expect(b.notices).toEqual([expect.stringMatching(/^too few/), expect.stringMatching(/restored backup/)]);
  });
});
