import type { AgentConfig, Listener } from '../../compat/config/agent-config.ts';
import type { HttpServer } from '../../compat/http/listeners/server.ts';
import type { TlsOptions } from '../../compat/connections/listener-tls.ts';
import { listenOnIpv6Too } from '../../compat/connections/ipv6-too.ts';
import type { Log } from '../../src/io/host/logging.ts';
import { must } from '../../src/kernel/assert.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { err, ok, type Result } from '../../src/kernel/result.ts';

export async function listen(http: HttpServer, config: AgentConfig, log: Log): Promise<void> {
  await openAll(http, config.httpListeners, config, log);
  if (config.httpsListeners.length > 0)
    await openAll(http, config.httpsListeners, config, log, await tlsOf(config));
}

/** At the address of Consul's RPC port. */
export async function listenForHosts(http: HttpServer, config: AgentConfig, log: Log): Promise<void> {
  const { port, requires } = must(config.hostListener);
  const address = { kind: 'tcp', host: config.bindAddr, port } as const;
  const tls = await hostTlsOf(config);
  await (tls === undefined ? http.listen(address) : http.listenForBoth(address, tls));
  log.info({ address: `${address.host}:${port}`, requires }, 'listening for hosts');
}

async function openAll(
  http: HttpServer,
  listeners: readonly Listener[],
  { unixSockets }: AgentConfig,
  log: Log,
  tls?: TlsOptions,
): Promise<void> {
  const bound: { readonly host: string; readonly port: number }[] = [];
  for (const listener of listeners) {
    const port = await http.listen(
      listener.kind === 'tcp'
        ? listener
        : { ...listener, ...unixSockets, mode: unixSockets.mode?.toString(8) },
      tls,
    );
    if (listener.kind === 'tcp') bound.push({ host: listener.host, port });
    const address = listener.kind === 'tcp' ? `${listener.host}:${port}` : `unix://${listener.path}`;
    log.info({ address }, `${tls ? 'HTTPS' : 'HTTP'} API is listening`);
  }
  for (const { host, port } of bound)
    await listenOnIpv6Too(host, () => http.listen({ kind: 'tcp', host: '::', port, ipv6Only: true }, tls));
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

/** The same for the listener for hosts. */
export function hostTlsOnReload(config: AgentConfig): Promise<Result<TlsOptions | undefined, string>> {
  return hostTlsOf(config).then(ok, (error: unknown) => err(errorText(error)));
}

async function hostTlsOf({ hostListener, limits }: AgentConfig): Promise<TlsOptions | undefined> {
  if (hostListener?.tls === undefined) return undefined;
  const { readHostTls } = await import('../../compat/connections/listener-tls.ts');
  return readHostTls(hostListener.tls, limits.httpsHandshakeMsMax);
}
