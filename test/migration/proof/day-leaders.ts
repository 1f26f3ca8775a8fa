import { setTimeout as sleep } from 'node:timers/promises';
import {
  leads,
  patroni,
  statusOf,
  stopNodes,
  vault,
  type Contender,
  type Program,
} from '../../../bench/drills/leader-programs.ts';
import { must } from '../../../src/kernel/assert.ts';
import type { FleetClient } from '../../support/fleet-client.ts';
import { until } from '../../support/until.ts';
import { isInstalled } from './day-tasks.ts';

/** Longer than twice Patroni's session TTL, so a session that nobody can renew ends within it. */
const sessionsMsMax = 35_000;

interface LeaderSite {
  readonly hosts: readonly { readonly url: string }[];
  readonly tokens: { readonly app: string };
  readonly servers: readonly { client(token: string): FleetClient }[];
  /** Patroni registers its primary as a service. */
  readonly registers?: boolean;
}

interface Pair {
  readonly name: string;
  readonly lockKey: string;
  readonly leader: Contender;
  readonly standby: Contender;
  readonly held: string;
}

/**
 * Real Patroni and Vault, whose sessions begin at Consul. Each has its leader and its standby on a host, where they use the agent, and a contender that
 * keeps trying at Consul.
 */
export class DayLeaders {
  readonly #pairs: Pair[] = [];
  readonly #wrong = new Set<string>();
  readonly #watching: Promise<void>[] = [];
  #isOver = false;

  async start(consul: LeaderSite): Promise<void> {
    for (const [name, program] of Object.entries({ patroni, vault })) {
      if (isInstalled(name)) await this.#startPair(consul, name, program);
    }
  }

  /** How the programs have been harmed so far. */
  async noticed(client: FleetClient): Promise<readonly string[]> {
    for (const { name, lockKey, held, leader } of this.#pairs) {
      const now = await holding(client, lockKey);
      if (now !== held)
        this.#wrong.add(
          `the lock of ${name} had ${held}, and has ${now}. Its leader printed:\n${leader.output().slice(-6000)}`,
        );
    }
    return [...this.#wrong];
  }

  has(name: string): boolean {
    return this.#pairs.some((pair) => pair.name === name);
  }

  async outlastSessions(): Promise<void> {
    if (this.#pairs.length > 0) await sleep(sessionsMsMax);
  }

  /** Stops the leaders, and waits until the standbys have taken over. */
  async switchOver(): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#watching);
    for (const { leader, standby } of this.#pairs) {
      leader.child.kill('SIGTERM');
      await until(() => leads(standby), 120_000);
    }
  }

  async close(): Promise<void> {
    this.#isOver = true;
    await stopNodes();
  }

  async #startPair(
    { hosts, tokens, servers, registers = false }: LeaderSite,
    name: string,
    program: Program,
  ): Promise<void> {
    const node = (n: number): Promise<Contender> =>
      program.start({ name: `${name}-${n}`, url: must(hosts[n - 1]).url, token: tokens.app, registers });
    const leader = await node(1);
    await until(() => leads(leader), 180_000).catch((cause: unknown) => {
      throw new Error(`${name} elected no leader; it printed:\n${leader.output()}`, { cause });
    });
    const standby = await node(2);
    await until(async () => (await statusOf(standby)) !== 0, 180_000);
    const atConsul = must(servers[0]).client(tokens.app);
    const { lockKey } = program;
    const pair = { name, lockKey, leader, standby, held: await holding(atConsul, lockKey) };
    this.#pairs.push(pair);
    this.#watching.push(this.#watch(pair, atConsul));
  }

  /** The contender is no real node, since Patroni would also write its member's key at Consul, which stops a cutover. */
  async #watch({ name, lockKey, leader, standby }: Pair, atConsul: FleetClient): Promise<void> {
    const { ID } = await atConsul.json<{ ID: string }>('/v1/session/create', {
      Name: 'contender',
      TTL: '1h',
    });
    while (!this.#isOver) {
      const tried = await atConsul.put(`/v1/kv/${lockKey}?acquire=${ID}`).catch(() => undefined);
      if (tried?.text.trim() === 'true') this.#wrong.add(`a contender at Consul got the lock of ${name}`);
      if (!(await leads(leader))) this.#wrong.add(`${name} lost its leader`);
      if (await leads(standby)) this.#wrong.add(`the standby of ${name} took over`);
      await sleep(500);
    }
  }
}

async function holding(client: FleetClient, lockKey: string): Promise<string> {
  const lock = await client.key(lockKey, 'consistent');
  return `session ${lock?.session}, LockIndex ${lock?.lockIndex}`;
}
