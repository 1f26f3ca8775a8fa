import type { z } from 'zod';
import { decode, encode } from '../../src/kernel/codec.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';

interface Dated {
  /** Wall clock, milliseconds. */
  readonly atMs: number;
}

export interface NewestValueOptions<T extends Dated> {
  /** Key of the local register that holds the value. */
  readonly key: string;
  /** Topic of the calls by which gateways tell each other. */
  readonly topic: string;
  readonly schema: z.ZodType<T>;
  /** Is told of each newer value. */
  readonly onNew?: (value: T) => void;
}

const answerMsMax = 3000;

/** A value that all gateways hold, and of which the newest wins. Gateways tell each other: no zone has to have an owner. */
export class NewestValue<T extends Dated> {
  readonly #gateway: GatewayPort;
  readonly #options: NewestValueOptions<T>;
  #stop: (() => void) | undefined;

  constructor(gateway: GatewayPort, options: NewestValueOptions<T>) {
    this.#gateway = gateway;
    this.#options = options;
    gateway.serve(options.topic, async (body) => {
      const told = options.schema.safeParse(body);
      if (told.success) await this.#take(told.data);
      return this.last() ?? null;
    });
  }

  last(): T | undefined {
    const value = this.#gateway.view.get(Kind.sharedValue, this.#options.key)?.value;
    return value === null || value === undefined ? undefined : (decode(value) as T);
  }

  /** Answers the names of living gateways that could not be told. */
  async set(value: T): Promise<readonly string[]> {
    await this.#take(value);
    return this.#exchange();
  }

  /** From now on exchanges the value with every gateway that comes, or comes back. */
  start(): void {
    const met = new Set<string>();
    const look = (): void => {
      const alive = this.#gateway.gateways().filter((member) => member.alive);
      const ids = new Set(alive.map(({ nodeId }) => nodeId));
      for (const id of met) if (!ids.has(id)) met.delete(id);
      if (alive.every(({ nodeId }) => met.has(nodeId))) return;
      for (const id of ids) met.add(id);
      void this.#exchange();
    };
    this.#stop = this.#gateway.onGatewaysChanged(look);
    look();
  }

  stop(): void {
    this.#stop?.();
  }

  /** Tells all other gateways the value, and takes theirs where it is newer. Answers the names of those that failed. */
  async #exchange(): Promise<readonly string[]> {
    const gateway = this.#gateway;
    const { topic, schema } = this.#options;
    const others = gateway.gateways().filter(({ alive, nodeId }) => alive && nodeId !== gateway.nodeId);
    const failed = await Promise.all(
      others.map(async ({ nodeName }) => {
        try {
          const answer = await gateway.call(nodeName, topic, this.last() ?? null, answerMsMax);
          const theirs = schema.safeParse(answer);
          if (theirs.success) await this.#take(theirs.data);
          return [];
        } catch {
          return [nodeName];
        }
      }),
    );
    return failed.flat();
  }

  async #take(value: T): Promise<void> {
    const { key, onNew } = this.#options;
    if (value.atMs <= (this.last()?.atMs ?? -Infinity)) return;
    const puts = [{ kind: Kind.sharedValue, key, value: encode(value) }];
    await this.#gateway.propose({ kind: 'local', puts, deletes: [], catalog: [] });
    onNew?.(value);
  }
}
