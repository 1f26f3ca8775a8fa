import { once } from 'node:events';
import type { Command } from 'commander';
import { CommandFailure } from '../../compat/client/failure.ts';
import { boolFlag, textFlag, type Format } from '../../compat/client/flags.ts';
import { addConsulCommand } from './command.ts';

interface MonitorFlags {
  readonly format: Format;
  readonly logJson?: boolean;
  readonly logLevel: string;
}

export function registerMonitor(program: Command): void {
  addConsulCommand<MonitorFlags>(program, 'monitor', {
    summary: 'Show the log of a gateway as it is written',
    description: 'Shows what a running gateway logs from now on, until Ctrl-C.',
    asks: 'agent',
    flags: [
      boolFlag('log-json', 'Show the lines as JSON.'),
      textFlag('log-level', 'level', 'The least level to show: trace, debug, info, warn or error.').default(
        'INFO',
      ),
    ],
    after: 'Exit codes: 0 ended by a signal; 1 the log could not be read, or the gateway ended.',
    run: async ({ flags, api }) => {
      const ended = new AbortController();
      for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => ended.abort());
      const query = {
        loglevel: flags.logLevel,
        ...(flags.logJson === true || flags.format === 'json' ? { logjson: 'true' } : {}),
      };
      const stream = await api()
        .stream('GET', '/v1/agent/monitor', { query, signal: ended.signal })
        .catch((error: unknown) => {
          if (ended.signal.aborted) return undefined;
          throw error instanceof CommandFailure
            ? new CommandFailure(`Error starting monitor: ${error.message}`)
            : error;
        });
      if (stream === undefined) return 0;
      stream.pipe(process.stdout, { end: false });
      await once(stream, 'close').catch(() => undefined);
      if (ended.signal.aborted) return 0;
      throw new CommandFailure('The gateway ended the log: it has stopped, or the connection broke.');
    },
  });
}
