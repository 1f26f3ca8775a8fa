import { setTimeout as sleep } from 'node:timers/promises';
import type { AgentProcess } from '../test/support/agent-process.ts';

// The gateway's metric tells of the last 10 to 20 seconds. Work that follows other work needs a closer look: holds-probe.mjs.

/** The longest rounds of a gateway's event loop, in milliseconds. */
export interface Holds {
  readonly heldMs: number;
  /** Without the time in which V8 collected garbage, or other programs had the processor. */
  readonly ownMs: number;
}

/** The environment of a gateway with the probe, and with further modules of this directory. */
export function probed(...more: readonly string[]): Readonly<Record<string, string>> {
  const imports = ['holds-probe.mjs', ...more].map(
    (name) => `--import=${new URL(name, import.meta.url).href}`,
  );
  return { NODE_OPTIONS: [process.env['NODE_OPTIONS'] ?? '', ...imports].join(' ') };
}

/** Since the last call. */
export async function holdsOf(gateway: AgentProcess): Promise<Holds> {
  const { length } = gateway.output();
  process.kill(gateway.pid, 'SIGUSR2');
  for (;;) {
    const told = /^holds (.*)\n/m.exec(gateway.output().slice(length))?.[1];
    if (told !== undefined) return JSON.parse(told) as Holds;
    await sleep(1);
  }
}
