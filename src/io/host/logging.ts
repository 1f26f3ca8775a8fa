import { accessSync, constants, mkdirSync, rm } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { pino, type Logger } from 'pino';
import type { RotatingFileStream } from 'rotating-file-stream';
import { StartupError } from '../../kernel/startup-error.ts';
import { renderLogJson, renderLogText, type LogLevel, type LogLine } from '../../kernel/log-line.ts';
import { RepeatedWarnings } from './repeated-warnings.ts';

/**
 * A structured logger: `log.info({ key: 'value' }, 'what happened')`. Each part of the gateway has a child with its
 * `name`.
 */
export type Log = Logger;

export interface LoggingOptions {
  readonly level: LogLevel;
  readonly json: boolean;
  /** A path. When it ends in a slash it is a directory. */
  readonly file: string | undefined;
  readonly rotateMs: number;
  readonly rotateBytes: number;
  /** Old files to keep; 0: all, -1: none. */
  readonly rotateFilesMax: number;
  /** Number of the facility under which lines go to the machine's syslog, too. */
  readonly syslogFacility: number | undefined;
  /** In place of standard output. */
  readonly stream?: NodeJS.WritableStream;
}

const levels: readonly LogLevel[] = ['trace', 'debug', 'info', 'warn', 'error'];

/** The level of pino's number, which is 10 to 60 in tens. */
function levelOf(number: number): LogLevel {
  return levels[Math.min(Math.max(Math.floor(number / 10) - 1, 0), levels.length - 1)] as LogLevel;
}

interface Subscriber {
  readonly level: LogLevel;
  readonly line: (line: LogLine) => void;
}

/** The log of a process: it goes to standard output, a file, syslog, and to clients that watch it over HTTP. */
export class Logging {
  readonly log: Log;
  readonly #json: boolean;
  readonly #stream: NodeJS.WritableStream;
  #level: LogLevel;
  readonly #subscribers = new Set<Subscriber>();
  readonly #warnings = new RepeatedWarnings((line) => this.#output(line));
  #file: RotatingFileStream | undefined;
  #syslog: ((line: LogLine, rendered: string) => void) | undefined;

  private constructor(options: LoggingOptions) {
    this.#json = options.json;
    this.#stream = options.stream ?? process.stdout;
    this.#level = options.level;
    this.log = pino({ level: options.level, base: null }, { write: (text: string) => this.#write(text) });
  }

  /** @throws StartupError when the file cannot be written */
  static async open(options: LoggingOptions): Promise<Logging> {
    const logging = new Logging(options);
    if (options.file !== undefined) logging.#file = await openFile(options, options.file);
    // A full disk must not end the agent.
    logging.#file?.on('error', ({ message: why }) => {
      if (logging.#file === undefined) return;
      logging.#file = undefined;
      logging.log.error(
        { why },
        'log_file cannot be written: until a restart, the log goes only to standard output',
      );
    });
    const { syslogFacility } = options;
    if (syslogFacility !== undefined) {
      const lost = (why: string): void => logging.log.warn({ why }, 'syslog does not get the log');
      const { openSyslog } = await import('./syslog.ts');
      logging.#syslog = await openSyslog(syslogFacility, lost).catch((error: unknown) => {
        lost(String(error));
        return undefined;
      });
    }
    return logging;
  }

  /** Resolves when all lines are in the file. */
  async close(): Promise<void> {
    this.#warnings.flush();
    const file = this.#file;
    if (file === undefined) return;
    this.#file = undefined;
    await new Promise<void>((resolve) => file.end(() => resolve()));
  }

  get level(): LogLevel {
    return this.#level;
  }

  set level(level: LogLevel) {
    this.#level = level;
    this.#adjust();
  }

  /** Calls `line` with each further line of at least this level. Returns a function that unsubscribes. */
  subscribe(level: LogLevel, line: (line: LogLine) => void): () => void {
    const subscriber = { level, line };
    this.#subscribers.add(subscriber);
    this.#adjust();
    return () => {
      this.#subscribers.delete(subscriber);
      this.#adjust();
    };
  }

  /** Sets pino's level to the lowest that is needed, so that no other lines are rendered. */
  #adjust(): void {
    const wanted = [this.#level, ...[...this.#subscribers].map((subscriber) => subscriber.level)];
    this.log.level = levels.find((level) => wanted.includes(level)) ?? this.#level;
  }

  #write(text: string): void {
    const line = parseLine(text);
    if (isAtLeast(line.level, this.#level)) {
      // An operator who asks for `debug` gets every line, as clients of the monitor do.
      if (line.level === 'warn' && isAtLeast(this.#level, 'info')) this.#warnings.add(line);
      else this.#output(line);
    }
    for (const subscriber of this.#subscribers) {
      if (isAtLeast(line.level, subscriber.level)) subscriber.line(line);
    }
  }

  #output(line: LogLine): void {
    const rendered = `${this.#json ? renderLogJson(line) : renderLogText(line)}\n`;
    this.#stream.write(rendered);
    this.#file?.write(rendered);
    this.#syslog?.(line, rendered);
  }
}

function isAtLeast(level: LogLevel, floor: LogLevel): boolean {
  return levels.indexOf(level) >= levels.indexOf(floor);
}

function parseLine(text: string): LogLine {
  const { level, time, name, msg, err, ...rest } = JSON.parse(text) as Record<string, unknown>;
  const fields: Record<string, string | number | boolean | null> = {};
  for (const [key, value] of Object.entries(rest)) fields[key] = scalar(value);
  if (err !== undefined) fields['error'] = scalar((err as { message?: unknown }).message ?? err);
  return {
    level: levelOf(Number(level)),
    time: new Date(Number(time)).toISOString(),
    name: typeof name === 'string' ? name : 'agent',
    message: typeof msg === 'string' ? msg : '',
    fields,
  };
}

function scalar(value: unknown): string | number | boolean | null {
  if (
    value === null ||
    typeof value === 'string' ||
    typeof value === 'number' ||
    typeof value === 'boolean'
  ) {
    return value;
  }
  return JSON.stringify(value) ?? null;
}

async function openFile(options: LoggingOptions, file: string): Promise<RotatingFileStream> {
  const { createStream } = await import('rotating-file-stream');
  const path = file.endsWith('/') ? join(file, 'grapevine.log') : file;
  const problem = (error: unknown): StartupError =>
    new StartupError(`log_file ${JSON.stringify(path)} cannot be written: ${(error as Error).message}`);
  try {
    mkdirSync(dirname(path), { recursive: true });
    accessSync(dirname(path), constants.W_OK);
  } catch (error) {
    throw problem(error);
  }
  // The library rotates at whole hours or days: hourly where less than a day is configured, else daily.
  const shared = {
    path: dirname(path),
    ...(options.rotateBytes > 0 ? { size: `${options.rotateBytes}B` as const } : {}),
    ...(options.rotateFilesMax > 0 ? { maxFiles: options.rotateFilesMax } : {}),
  };
  const stream =
    options.rotateMs < 24 * 3_600_000
      ? createStream(basename(path), { ...shared, interval: '1h' })
      : createStream(basename(path), { ...shared, interval: '1d' });
  // The library cannot keep fewer files than one.
  if (options.rotateFilesMax < 0)
    stream.on('rotated', (old) =>
      rm(
        old,
        { force: true },
        (error) => error && process.stderr.write(`an old log file stays: ${error.message}\n`),
      ),
    );
  await new Promise<void>((resolve, reject) => {
    stream.once('open', () => resolve());
    stream.once('error', (error) => {
      stream.destroy();
      reject(problem(error));
    });
  });
  return stream;
}
