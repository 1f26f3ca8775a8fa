import type { Logger } from '../../../src/kernel/logger.ts';
import { errorText } from '../../../src/kernel/error-text.ts';
import type { SwapState } from '../../ports/swapped-server.ts';

// Who has a server's client ports: Consul, or the gateway.
//
// Promise: wherever a command or the machine has crashed, the gateway never keeps Consul from starting, and takes the ports if
// Consul has started without them.
//
// Mechanism: during a move, the gateway derives all from where Consul listens. It acts before Consul listens only if it has just
// seen Consul end, so that clients wait and are not refused.

/** Where Consul listens: `front` on the ports that clients use, or `behind` the gateway on other ports. */
export type ConsulPorts = 'front' | 'behind';

export interface ClientPortsOptions {
  readonly record: { read(): SwapState | undefined; write(state: SwapState): void; readonly ageMs: number };
  readonly isListening: (consulPorts: ConsulPorts) => Promise<boolean>;
  readonly open: () => Promise<void>;
  readonly close: () => Promise<void>;
  /** Consul has started again, and so has read its files. */
  readonly onMoved: () => void;
  readonly monoMs: () => number;
  readonly log: Pick<Logger, 'info' | 'warn'>;
}

/** A later end of Consul has nothing to do with the command. */
const moveMsMax = 10 * 60_000;
/** A Consul that has not started by then may be failing for lack of the ports. */
const restartMsMax = 20_000;
export const idleMs = 250;
const movingMs = 25;

export class ClientPorts {
  readonly #options: ClientPortsOptions;
  /** Where the gateway sends its requests. It is never `front` while the ports are open, or they would reach the gateway itself. */
  consulIs: ConsulPorts;
  #isOpen = false;
  #seenMs = -Infinity;
  #problem = '';

  constructor(options: ClientPortsOptions) {
    this.#options = options;
    this.consulIs = (options.record.read() ?? 'joined') === 'joined' ? 'front' : 'behind';
  }

  /** Opens or closes the ports, and returns the time until the next look. */
  async look(): Promise<number> {
    const { record, monoMs } = this.#options;
    const state = record.read() ?? 'joined';
    if (state !== 'to-gateway' && state !== 'to-consul') {
      this.#seenMs = monoMs();
      await this.#expect(state === 'joined' ? 'front' : 'behind');
      return idleMs;
    }
    const goal = state === 'to-gateway' ? 'behind' : 'front';
    const consulPorts = await this.#find();
    const isRecent = record.ageMs < moveMsMax;
    if (consulPorts !== undefined) this.#seenMs = monoMs();
    const isRestarting = isRecent && monoMs() - this.#seenMs < restartMsMax;
    const isDone = await this.#expect(consulPorts ?? (isRestarting ? goal : 'front'));
    if (isDone && consulPorts === goal && record.read() === state) {
      record.write(goal === 'behind' ? 'swapped' : 'joined');
      this.#options.onMoved();
    }
    return isRecent ? movingMs : 4 * idleMs;
  }

  async #find(): Promise<ConsulPorts | undefined> {
    const { isListening } = this.#options;
    if (!this.#isOpen && (await isListening('front'))) return 'front';
    return (await isListening('behind')) ? 'behind' : undefined;
  }

  /** Returns whether the ports are as a Consul at that place needs them. */
  async #expect(consulPorts: ConsulPorts): Promise<boolean> {
    const { open, close, log } = this.#options;
    if (consulPorts === 'front' && this.#isOpen) {
      await close();
      this.#isOpen = false;
      log.info({}, 'the client ports are free for Consul');
    }
    this.consulIs = consulPorts;
    if (consulPorts === 'front' || this.#isOpen) return true;
    try {
      await open();
      [this.#isOpen, this.#problem] = [true, ''];
    } catch (error) {
      await close();
      const why = errorText(error);
      if (why !== this.#problem)
        log.warn(
          { why },
          'cannot open the client ports, and keeps trying. Does Consul run without its flag -hcl?',
        );
      this.#problem = why;
    }
    return this.#isOpen;
  }
}
