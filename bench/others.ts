import { fork, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import type { AgentProcess } from '../test/support/agent-process.ts';
import type { Beside } from './other-clients.ts';

/** The process of `other-clients.ts`: clients that read and write single keys beside what is measured. */
export class Others {
  readonly #child: ChildProcess;

  constructor({ httpPort }: AgentProcess, putPath = '/v1/kv/beside/write') {
    this.#child = fork(`${import.meta.dirname}/other-clients.ts`, [String(httpPort), putPath], {
      execArgv: ['--import', 'tsx'],
    });
  }

  /** What they saw since the last call. */
  async noticed(): Promise<Beside> {
    const told = once(this.#child, 'message');
    this.#child.send('tell');
    const [message] = (await told) as unknown as readonly [Beside];
    return message;
  }

  stop(): void {
    this.#child.kill();
  }
}
