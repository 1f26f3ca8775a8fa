// The program of the thread that owns the history's file: see `HistoryThread`.

import { parentPort, workerData } from 'node:worker_threads';
import { errorText } from '../../kernel/error-text.ts';
import { HistoryFile, type HistoryFileOptions } from './history-file.ts';

export interface HistoryRequest {
  readonly method: keyof HistoryFile;
  readonly parameters: readonly unknown[];
}

export type HistoryReply = { readonly result: unknown } | { readonly error: string };

let options = workerData as HistoryFileOptions;
let file: HistoryFile | undefined;

function serve({ method, parameters }: HistoryRequest): HistoryReply {
  try {
    file ??= new HistoryFile(options);
    return { result: (file[method] as (...all: readonly unknown[]) => unknown)(...parameters) };
  } catch (error) {
    if (!/^SQLITE_(FULL|CORRUPT|NOTADB)/.test(String((error as { code?: unknown }).code)))
      return { error: errorText(error) };
    // On a full disk SQLite cannot delete rows, and the gateway's own data needs the room.
    file?.close();
    HistoryFile.remove(options.file);
    [file, options] = [undefined, { ...options, startedMs: Date.now() }];
    return { error: `${errorText(error)}, so ${options.file} was removed and the history begins anew` };
  }
}

parentPort?.on('message', (request: HistoryRequest) => parentPort?.postMessage(serve(request), []));
