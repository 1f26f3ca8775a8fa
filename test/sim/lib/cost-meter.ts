import { must } from '../../../src/kernel/assert.ts';
import type { Message } from '../../../src/node/message.ts';
import type { Scene } from './scene.ts';

export interface Cost {
  /** Sent to Consul. */
  requests: number;
  /** Of the bodies of Consul's responses. */
  bytes: number;
  /** Between gateways. */
  messages: number;
  /** Of all gateways. */
  flushes: number;
}

/** After this time, replication has read what a write has woken. */
const settleMs = 3500;

/** Counts the work of a fleet in which no gateway restarts. */
export class CostMeter {
  readonly #scene: Scene;
  readonly #total: Cost = { requests: 0, bytes: 0, messages: 0, flushes: 0 };

  constructor(scene: Scene) {
    this.#scene = scene;
    const total = this.#total;
    const { source } = scene.fleet.migration;
    const serve = source.serve.bind(source);
    source.serve = (method, path, body, reply) => {
      total.requests += 1;
      return serve(method, path, body, (answer) => {
        total.bytes += answer.body.length;
        reply(answer);
      });
    };
    for (const gateway of scene.fleet.up) {
      const [receive, device] = [gateway.receive.bind(gateway), must(gateway.store.device)];
      gateway.receive = (from, parcel) => {
        total.messages += (parcel as { readonly messages: readonly Message[] }).messages.length;
        receive(from, parcel);
      };
      const flushLater = (end: () => void): void => {
        total.flushes += 1;
        device.flushLater(end);
      };
      gateway.store.device = { ...device, flushLater };
    }
  }

  /** What an idle fleet does in a second. */
  async idle(): Promise<Cost> {
    await this.#scene.pass(settleMs);
    const before = { ...this.#total };
    await this.#scene.pass(10_000);
    return costOf((name) => (this.#total[name] - before[name]) / 10);
  }

  /** What each of the `count` requests of `work` costs, beyond the work of an idle fleet. */
  async perRequest(idle: Cost, count: number, work: () => Promise<void>): Promise<Cost> {
    const { fleet, pass } = this.#scene;
    const [before, startMs] = [{ ...this.#total }, fleet.nowMs];
    await work();
    await pass(settleMs);
    const seconds = (fleet.nowMs - startMs) / 1000;
    return costOf((name) => (this.#total[name] - before[name] - seconds * idle[name]) / count);
  }
}

function costOf(count: (name: keyof Cost) => number): Cost {
  return {
    requests: count('requests'),
    bytes: count('bytes'),
    messages: count('messages'),
    flushes: count('flushes'),
  };
}
