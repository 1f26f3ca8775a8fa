import { describe, expect, test } from '@jest/globals';
import type { FoundingMember } from '../../src/node/startup/founding.ts';
import { startBootstrapExpect, type BootstrapExpect } from '../../src/runtime/bootstrap-expect.ts';

/** A gateway that hears at once of all others, except of those in another cluster. */
class Gateway {
  cluster = '';
  tags: Readonly<Record<string, string>> = {};
  readonly joined: (readonly string[])[] = [];
  readonly reasons: string[] = [];
  readonly #all: readonly Gateway[];
  readonly #id: string;
  /** The others as they were when this gateway last heard of them: a founder is not heard any more. */
  readonly #heard = new Map<string, FoundingMember>();
  #timer: (() => void) | undefined;
  #running: BootstrapExpect | undefined;

  constructor(id: string, all: readonly Gateway[]) {
    this.#id = id;
    this.#all = all;
  }

  start(expected: number): void {
    this.#running = startBootstrapExpect({
      expect: expected,
      selfId: this.#id,
      members: () => this.#members(),
      hasCluster: () => this.cluster !== '',
      setTags: (tags) => {
        this.tags = tags;
      },
      join: (ids) => {
        this.joined.push(ids);
        const answering = this.#all.find((each) => ids.includes(each.#id) && each.cluster !== '');
        if (answering !== undefined) this.cluster = answering.cluster;
      },
      found: () => {
        this.cluster = `of ${this.#id}`;
      },
      setTimer: (run) => {
        this.#timer = run;
        return () => {
          this.#timer = undefined;
        };
      },
      onWaiting: (reason) => this.reasons.push(reason),
    });
  }

  membersChanged(): void {
    this.#running?.membersChanged();
  }

  /** Runs the timer, as if a second had passed. */
  tick(): void {
    const run = this.#timer;
    this.#timer = undefined;
    run?.();
  }

  get waits(): boolean {
    return this.#timer !== undefined;
  }

  #members(): readonly FoundingMember[] {
    for (const each of this.#all) {
      const away = each.cluster !== this.cluster;
      const known = this.#heard.get(each.#id);
      if (away && known === undefined) continue;
      this.#heard.set(each.#id, {
        id: each.#id,
        name: each.#id,
        state: away ? 'failed' : 'alive',
        tags: away ? (known?.tags ?? {}) : each.tags,
      });
    }
    return [...this.#heard.values()];
  }
}

function gateways(...ids: readonly string[]): readonly Gateway[] {
  const all: Gateway[] = [];
  for (const id of ids) all.push(new Gateway(id, all));
  return all;
}

describe('gateways that found a datacenter together', () => {
  test('get one cluster, that of the lowest node id, and remove their founding tags', () => {
    const all = gateways('c', 'a', 'b');
    for (const each of all) each.start(3);
    for (let round = 0; round < 5; round++) for (const each of all) each.tick();
    expect(all.map(({ cluster }) => cluster)).toEqual(['of a', 'of a', 'of a']);
    for (const each of all) {
      expect(each.tags).toEqual({});
      each.tick();
      expect(each.waits).toBe(false);
    }
  });

  test('found it as soon as the last of them shows what it sees, without waiting for a timer', () => {
    const all = gateways('a', 'b');
    for (const each of all) each.start(2);
    for (let round = 0; round < 2; round++) for (const each of all) each.membersChanged();
    expect(all[0]?.cluster).toBe('of a');
  });

  test('wait until they are as many as expected, and report each reason once', () => {
    const all = gateways('a', 'b');
    for (const each of all) each.start(3);
    for (let round = 0; round < 5; round++) for (const each of all) each.tick();
    expect(all.map(({ cluster }) => cluster)).toEqual(['', '']);
    expect(all[0]?.reasons).toEqual([
      '1 of 3 expected gateways have met',
      '2 of 3 expected gateways have met',
    ]);
    expect(all[0]?.tags).toMatchObject({ expect: '3' });
    expect(all[0]?.joined.at(-1)).toEqual(['b']);
  });

  test('found no second cluster when one of them already belongs to one', () => {
    const all = gateways('c', 'a', 'b');
    const [c] = all as [Gateway];
    c.cluster = 'older';
    for (const each of all) each.start(3);
    for (let round = 0; round < 5; round++) for (const each of all) each.tick();
    // They never heard of that cluster: only retry_join can lead them to it.
    expect(all.map(({ cluster }) => cluster)).toEqual(['older', '', '']);
    expect(c.tags).toEqual({});
  });
});
