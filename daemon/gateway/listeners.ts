import type { AgentConfig, Listener } from '../../compat/config/agent-config.ts';
import type { HttpServer } from '../../compat/http/server.ts';
import type { TlsOptions } from '../../compat/connections/listener-tls.ts';
import type { Log } from '../../src/io/host/logging.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { err, ok, type Result } from '../../src/kernel/result.ts';

export async function listen(http: HttpServer, config: AgentConfig, log: Log): Promise<void> {
  for (const listener of config.httpListeners) {
    log.info({ address: await open(http, listener, config) }, 'HTTP API is listening');
  }
  if (config.httpsListeners.length === 0) return;
  const tls = await tlsOf(config);
  for (const listener of config.httpsListeners) {
    log.info({ address: await open(http, listener, config, tls) }, 'HTTPS API is listening');
  }
}

/** Opens one listener and answers where it is. */
async function open(
  http: HttpServer,
  listener: Listener,
  { unixSockets }: AgentConfig,
  tls?: TlsOptions,
): Promise<string> {
  if (listener.kind === 'tcp') return `${listener.host}:${await http.listen(listener, tls)}`;
  await http.listen({ ...listener, ...unixSockets, mode: unixSockets.mode?.toString(8) }, tls);
  return `unix://${listener.path}`;
}

/** Certificates as they are on disk now, where HTTPS is served. */
export async function tlsOnReload(config: AgentConfig): Promise<Result<TlsOptions | undefined, string>> {
  if (config.httpsListeners.length === 0) return ok(undefined);
  try {
    return ok(await tlsOf(config));
  } catch (error) {
    return err(errorText(error));
  }
}

async function tlsOf(config: AgentConfig): Promise<TlsOptions> {
  const { readTls } = await import('../../compat/connections/listener-tls.ts');
  return readTls(config.httpsTls, config.limits.httpsHandshakeMsMax);
}
