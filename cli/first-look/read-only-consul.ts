import { setMaxListeners } from 'node:events';
import { defaultAddress, readConsulEnvironment } from '../../compat/client/consul-environment.ts';
import { Connection, ConnectionError, type Requester } from '../../migration/consul/http/connection.ts';
import { withScheme } from '../../compat/client/connection-settings.ts';
import type { ExitCode, Host } from '../migrate/host.ts';
import { readSourceSettings, withTokenHint, type SourceSettings } from '../migrate/once/settings.ts';
import type { ConsulFlags } from '../migrate/source-flags.ts';
import type { AssessedConsul } from '../../migration/assess/contact.ts';

export interface ReadOnlyConsul extends AssessedConsul {
  readonly settings: SourceSettings;
  /** Another connection with the user's token, for this many requests at a time. */
  readonly open: (concurrencyMax: number) => Requester;
}

/** Few, so that a wrong address is reported within a second. */
const attemptsMax = 3;

/** Runs a command over connections to Consul that refuse every write. Prints why Consul or a file cannot be used. */
export async function withReadOnlyConsul(
  flags: ConsulFlags,
  host: Host,
  command: (consul: ReadOnlyConsul) => Promise<ExitCode>,
): Promise<ExitCode> {
  // As for Consul's own commands, -http-addr stands in place of CONSUL_HTTP_ADDR, and the other variables belong to it.
  const env = { ...host.env, ...(flags.httpAddr && { CONSUL_HTTP_ADDR: flags.httpAddr }) };
  const set = readConsulEnvironment(env);
  const from = flags.from ?? withScheme(set.address ?? defaultAddress, set);
  const read = readSourceSettings({ ...flags, from }, env, true);
  if (!read.ok) {
    host.complain(read.error);
    return 2;
  }
  const settings = read.value;
  const { source, timeoutMs, requestsPerSecondMax } = settings;
  // Each request under way listens to it.
  setMaxListeners(0, host.signal);
  const opened: Connection[] = [];
  const open = (concurrencyMax: number, token = source.token): Connection => {
    const limits = { timeoutMs, concurrencyMax, requestsPerSecondMax, attemptsMax };
    const { clock, signal } = host;
    const connection = new Connection({
      ...source,
      token,
      ...limits,
      clock,
      signal,
      chance: Math.random,
      isReadOnly: true,
    });
    opened.push(connection);
    return connection;
  };
  const byToken = new Map<string, Connection>();
  const withToken = (token: string): Connection => {
    const connection = byToken.get(token) ?? open(settings.concurrencyMax, token);
    byToken.set(token, connection);
    return connection;
  };
  try {
    return await command({ settings, token: source.token, withToken, open });
  } catch (error) {
    host.progress.end();
    if (host.signal.aborted) return 130;
    if (!(error instanceof Error)) throw error;
    host.complain(error instanceof ConnectionError ? withTokenHint(error.message, settings) : error.message);
    return 2;
  } finally {
    for (const connection of opened) connection.close();
  }
}
