import { extname } from 'node:path';
import { Worker } from 'node:worker_threads';
import type { HistoryFile, HistoryFileOptions } from './history-file.ts';
import type { HistoryReply, HistoryRequest } from './history-main.ts';

/** Runs a `HistoryFile` on a thread, so that no client waits for its disk. The first call starts the thread, also after its death. */
export class HistoryThread {
  readonly #options: HistoryFileOptions;
  #worker: Worker | undefined;
  /** Replies come in the order of the requests. */
  readonly #waiting: ((reply: HistoryReply) => void)[] = [];

  constructor(options: HistoryFileOptions) {
    this.#options = options;
  }

  async call<Method extends keyof HistoryFile>(
    method: Method,
    ...parameters: Parameters<HistoryFile[Method]>
  ): Promise<ReturnType<HistoryFile[Method]>> {
    this.#worker ??= this.#start();
    this.#worker.postMessage({ method, parameters } satisfies HistoryRequest, []);
    const reply = await new Promise<HistoryReply>((resolve) => void this.#waiting.push(resolve));
    if ('error' in reply) throw new Error(reply.error);
    return reply.result as ReturnType<HistoryFile[Method]>;
  }

  async close(): Promise<void> {
    if (this.#worker !== undefined) await this.call('close').finally(() => this.#worker?.terminate());
  }

  #start(): Worker {
    const program = new URL(`history-main${extname(import.meta.url)}`, import.meta.url);
    const resourceLimits = { maxYoungGenerationSizeMb: 8 };
    let error = 'its thread has ended';
    return new Worker(program, { workerData: this.#options, execArgv: [], resourceLimits })
      .on('message', (reply: HistoryReply) => this.#waiting.shift()?.(reply))
      .on('error', ({ message }) => (error = message))
      .on('exit', () => {
        this.#worker = undefined;
        for (const resolve of this.#waiting.splice(0)) resolve({ error });
      });
  }
}
