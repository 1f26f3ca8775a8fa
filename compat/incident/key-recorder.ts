import { diskMarginBytes, type Gap, type HistoryFileOptions } from '../../src/io/history/history-file.ts';
import { HistoryThread } from '../../src/io/history/history-thread.ts';
import type { Clock } from '../../src/kernel/clock.ts';
import { encode } from '../../src/kernel/codec.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import type { Logger } from '../../src/kernel/logger.ts';
import { Task } from '../../src/kernel/task.ts';
import type { Journal, KeyChange } from '../../src/state/journal.ts';

export interface KeyRecorderOptions extends Omit<HistoryFileOptions, 'startedMs'> {
  readonly clock: Clock;
  readonly log: Logger;
  /** See `Space.roomBytes`. */
  readonly roomBytes: () => number;
}

/** Changes are written together after this long. A crash loses them, and the history shows that as a gap. */
const writeEveryMs = 500;
/** Without changes, old ones are removed this often. */
const trimEveryMs = 60_000;
const waitingBytesMax = 64 * 1024 * 1024;
/** Encoding a part of this size takes about a millisecond. */
const [partChangesMax, partBytesMax] = [500, 1024 * 1024];

/** Takes committed changes of keys, and writes them to the history in the background. What it cannot write becomes a gap. */
export class KeyRecorder {
  readonly file: HistoryThread;
  readonly #options: KeyRecorderOptions;
  readonly #task: Task;
  #waiting: (readonly KeyChange[])[] = [];
  #waitingBytes = 0;
  /** Gaps that the file does not have yet. */
  readonly #gaps = new Map<Gap['reason'], Gap>();
  #writing: Promise<unknown> = Promise.resolve();
  #writtenMs: number;

  constructor(options: KeyRecorderOptions) {
    const { clock, log: _, roomBytes, ...settings } = options;
    this.#options = options;
    this.#writtenMs = clock.fleetMs();
    this.file = new HistoryThread({ ...settings, startedMs: this.#writtenMs });
    this.#task = new Task(clock, {
      round: async () => {
        const isDiskShort = roomBytes() < settings.bytesMax + diskMarginBytes;
        const isDue = Math.abs(clock.fleetMs() - this.#writtenMs) > trimEveryMs;
        if (this.#waiting.length > 0 || isDiskShort || isDue) await this.flush();
        return writeEveryMs;
      },
      retryMs: 10 * writeEveryMs,
      onProblem: (problem) => this.#warn(problem),
    });
  }

  start(): void {
    this.#task.start();
  }

  add({ changes, bytes, isWhole }: ReturnType<Journal['takeKeys']>): void {
    if (bytes === 0) return;
    const hasRoom = this.#waitingBytes < waitingBytesMax;
    if (!isWhole || !hasRoom) this.#noteGap('overload');
    if (!hasRoom) return;
    this.#waiting.push(changes);
    this.#waitingBytes += bytes;
  }

  /** Resolves when the file has all changes that were added before. */
  flush(): Promise<void> {
    const written = this.#writing.then(() => this.#write());
    this.#writing = written.catch(() => this.#noteGap('failed'));
    return written;
  }

  async stop(): Promise<void> {
    const warn = (error: unknown): void => this.#warn(errorText(error));
    await this.#task.stop();
    if (this.#options.file !== ':memory:') await this.flush().catch(warn);
    await this.file.close().catch(warn);
  }

  async #write(): Promise<void> {
    const { clock, roomBytes } = this.#options;
    const [commits, nowMs] = [this.#waiting, clock.fleetMs()];
    [this.#waiting, this.#waitingBytes] = [[], 0];
    for (const gap of [...this.#gaps.values()]) {
      await this.file.call('noteGap', gap);
      if (this.#gaps.get(gap.reason) === gap) this.#gaps.delete(gap.reason);
    }
    for (const part of partsOf(commits)) await this.file.call('append', encode(part), nowMs, roomBytes());
    this.#writtenMs = nowMs;
  }

  #noteGap(reason: Gap['reason']): void {
    const fromMs = this.#gaps.get(reason)?.fromMs ?? this.#writtenMs;
    this.#gaps.set(reason, { reason, prefix: '', fromMs, toMs: this.#options.clock.fleetMs() });
  }

  #warn(problem: string): void {
    this.#options.log.warn(
      { problem },
      'the history of keys was not written; the keys themselves are not affected',
    );
  }
}

/** Yields at least one part, which may be empty. */
function* partsOf(commits: readonly (readonly KeyChange[])[]): Iterable<readonly KeyChange[]> {
  let [part, bytes] = [[] as KeyChange[], 0];
  for (const change of commits.flat()) {
    if (part.length >= partChangesMax || bytes >= partBytesMax) {
      yield part;
      [part, bytes] = [[], 0];
    }
    part.push(change);
    bytes += change.key.length + (change.before?.length ?? 0) + (change.after?.length ?? 0);
  }
  yield part;
}
