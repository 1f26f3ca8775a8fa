import type { LogLine } from '../../kernel/log-line.ts';

const periodMs = 60_000;
/** How often one message is logged in a period. Several are let through, since their fields may name different members or keys. */
const linesMax = 5;

/** Keeps a warning that repeats from filling the log. What is left out is counted in one line at the end of the period. */
export class RepeatedWarnings {
  readonly #write: (line: LogLine) => void;
  /** By name and message, with the latest line. */
  readonly #seen = new Map<string, { count: number; line: LogLine }>();
  #timer: NodeJS.Timeout | undefined;

  constructor(write: (line: LogLine) => void) {
    this.#write = write;
  }

  add(line: LogLine): void {
    const key = `${line.name} ${line.message}`;
    const count = (this.#seen.get(key)?.count ?? 0) + 1;
    this.#seen.set(key, { count, line });
    this.#timer ??= setTimeout(() => this.flush(), periodMs).unref();
    if (count <= linesMax) this.#write(line);
  }

  /** Ends the period: writes the latest line of each warning that was limited, with the number of those that were left out. */
  flush(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    for (const { count, line } of this.#seen.values()) {
      if (count > linesMax)
        this.#write({ ...line, fields: { ...line.fields, suppressed: count - linesMax - 1 } });
    }
    this.#seen.clear();
  }
}
