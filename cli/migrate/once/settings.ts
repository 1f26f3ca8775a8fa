import tls from 'node:tls';
import type { ClientFlags } from '../../../compat/client/client-flags.ts';
import {
  resolveConnection,
  withScheme,
  type ConnectionSettings,
} from '../../../compat/client/connection-settings.ts';
import {
  type ConsulEnvironment,
  defaultAddress,
  type Environment,
  readConsulEnvironment,
} from '../../../compat/client/consul-environment.ts';
import { parseGoDuration } from '../../../compat/wire/go-duration.ts';
import { err, ok, type Result } from '../../../src/kernel/result.ts';
import { normalisePrefixes } from '../../../migration/consul/rules/leaves.ts';
import { parseAddress } from '../../../migration/consul/http/address.ts';
import { Connection, type ConnectionOptions } from '../../../migration/consul/http/connection.ts';
import { tlsNames, tokenHint, type TlsNames } from '../../../compat/text/hints.ts';
import type { SourceFlags } from '../source-flags.ts';
import type { Clock } from '../../../src/kernel/clock.ts';

/** The flags that `migrate copy` and `migrate compare` share, as typed. */
export type CommonFlags = SourceFlags & {
  readonly to?: string;
  readonly toToken?: string;
  readonly toCaFile?: string;
  /** Set for `migrate finish`, whose own flags name the gateway. Their TLS settings are also the default for Consul. */
  readonly gateway?: ClientFlags;
  readonly prefix?: readonly string[];
  readonly kvOnly?: boolean;
  readonly catalogOnly?: boolean;
};

type Side = ConnectionSettings & { readonly tlsNames: TlsNames };

export type SourceSettings = {
  readonly source: Side;
  readonly timeoutMs: number;
  readonly requestsPerSecondMax: number;
  readonly concurrencyMax: number;
};

export type Settings = SourceSettings & {
  readonly target: Side;
  readonly prefixes: readonly string[];
  readonly kv: boolean;
  readonly catalog: boolean;
};

/**
 * Checks the flags and fills in defaults. An error is one line that names the flag, its value and what is allowed.
 *
 * The login and the certificate's name in the environment belong to the address in `CONSUL_HTTP_ADDR`. Without that variable they
 * belong to Consul if the command `hasOneSide`, and otherwise to the gateway.
 */
export function readSourceSettings(
  flags: CommonFlags,
  env: Environment,
  hasOneSide = false,
): Result<SourceSettings, string> {
  const set = readConsulEnvironment(env);
  const from = flags.from ?? '';
  if (from === '') return err('-from is missing: the address of Consul, such as http://127.0.0.1:8500');
  const address = parseAddress(from);
  if (!address.ok) return err(`-from: ${address.error}`);
  const timeout = parseGoDuration(flags.timeout ?? '30s');
  if (!timeout.ok || timeout.value <= 0)
    return err(`-timeout=${flags.timeout ?? ''}: a duration such as 30s`);
  const rps = flags.rps ?? 200;
  if (rps < 1) return err(`-rps=${rps}: at least 1`);
  const concurrency = flags.concurrency ?? 8;
  if (concurrency < 1 || concurrency > 128) return err(`-concurrency=${concurrency}: from 1 to 128`);
  const isNamed = namesAddress(set, from) ?? hasOneSide;
  const source = resolveSide(
    {
      ...flags.gateway,
      ...flags,
      httpAddr: from,
      ...(flags.fromTokenFile && { tokenFile: flags.fromTokenFile }),
    },
    {
      ...set,
      ...(!isNamed && { authorization: undefined, serverName: undefined, verifiesCertificate: true }),
      ...(flags.tlsSkipVerify && { verifiesCertificate: false }),
    },
    flags.gateway ? tlsNames.from : tlsNames.flags,
  );
  if (!source.ok) return source;
  return ok({
    source: source.value,
    timeoutMs: timeout.value / 1e6,
    requestsPerSecondMax: rps,
    concurrencyMax: concurrency,
  });
}

/** As `readSourceSettings`, for a command that also has a gateway. */
export function readSettings(flags: CommonFlags, env: Environment): Result<Settings, string> {
  const source = readSourceSettings(flags, env);
  if (!source.ok) return source;
  const set = readConsulEnvironment(env);
  const to = flags.to || withScheme(flags.gateway?.httpAddr || set.gatewayAddress || defaultAddress, set);
  const [from, target] = [parseAddress(source.value.source.address), parseAddress(to)];
  if (!target.ok) return err(`-to: ${target.error}`);
  if (from.ok && from.value.shown === target.value.shown) {
    const hint = flags.to === undefined ? ': name the gateway with -to or GRAPEVINE_HTTP_ADDR' : '';
    return err(`Consul and the gateway are the same, ${target.value.shown}${hint}`);
  }
  if (flags.kvOnly === true && flags.catalogOnly === true)
    return err('-kv-only and -catalog-only exclude each other');
  const hasLogin = Boolean(flags.gateway?.httpAddr) || namesAddress(set, to) !== false;
  const side = resolveSide(
    {
      caFile: flags.toCaFile ?? '',
      ...flags.gateway,
      httpAddr: to,
      token: flags.toToken ?? '',
      tokenFile: '',
    },
    {
      ...set,
      token: env['GRAPEVINE_HTTP_TOKEN'],
      tokenFile: undefined,
      ...(!hasLogin && { authorization: undefined }),
    },
    flags.gateway ? tlsNames.flags : tlsNames.to,
  );
  if (!side.ok) return side;
  return ok({
    ...source.value,
    target: side.value,
    prefixes: normalisePrefixes(flags.prefix ?? ['']),
    kv: flags.catalogOnly !== true,
    catalog: flags.kvOnly !== true,
  });
}

/** The CAs of the environment serve both sides, so they are trusted beside the default ones: one side may have a public certificate. */
function resolveSide(flags: ClientFlags, set: ConsulEnvironment, names: TlsNames): Result<Side, string> {
  const side = resolveConnection(flags, { ...set, isSecure: false });
  if (!side.ok) return side;
  const own = side.value.tls;
  const widened = own.ca !== undefined &&
    !flags.caFile &&
    !flags.caPath && { ca: [own.ca, ...tls.getCACertificates()].join('\n') };
  return ok({ ...side.value, tls: { ...own, ...widened }, tlsNames: names });
}

/** Whether `CONSUL_HTTP_ADDR` names this address. Undefined: that variable is not set. */
function namesAddress(set: ConsulEnvironment, address: string): boolean | undefined {
  if (set.address === undefined) return undefined;
  const [named, other] = [parseAddress(withScheme(set.address, set)), parseAddress(address)];
  return named.ok && other.ok && named.value.shown === other.value.shown;
}

export type OpenSides = {
  readonly source: Connection;
  readonly target: Connection;
  readonly close: () => void;
};

export function openSides(
  settings: Settings,
  clock: Clock,
  signal: AbortSignal,
  onRetry: (side: 'source' | 'target', text: string) => void,
): OpenSides {
  const shared = { timeoutMs: settings.timeoutMs, attemptsMax: 10, clock, chance: Math.random };
  const told = (side: 'source' | 'target', address: string): Pick<ConnectionOptions, 'onRetry'> => ({
    onRetry: ({ reason, waitMs, attempt, hint }) => {
      onRetry(side, `waiting for ${address}: ${reason} (attempt ${attempt}, again in ${waitMs} ms)`);
      if (attempt === 2 && hint !== undefined) onRetry(side, `Hint: ${hint}.`);
    },
  });
  const source = new Connection({
    ...shared,
    ...settings.source,
    concurrencyMax: settings.concurrencyMax,
    requestsPerSecondMax: settings.requestsPerSecondMax,
    signal,
    ...told('source', settings.source.address),
  });
  // No signal here: after an interrupt, `migrate copy` still writes what it has read.
  const target = new Connection({
    ...shared,
    ...settings.target,
    concurrencyMax: settings.concurrencyMax,
    requestsPerSecondMax: 100_000,
    ...told('target', settings.target.address),
  });
  const close = (): void => {
    source.close();
    target.close();
  };
  return { source, target, close };
}

/** Parses `-recheck`: ascending delays such as `1s,5s,30s`, in milliseconds, or `none` for an empty list. */
export function parseDelays(text: string): Result<readonly number[], string> {
  if (text === 'none') return ok([]);
  const delays: number[] = [];
  for (const part of text.split(',')) {
    const parsed = parseGoDuration(part.trim());
    if (!parsed.ok || parsed.value < 0) return err(`-recheck=${text}: durations such as 1s,5s,30s, or none`);
    delays.push(Math.round(parsed.value / 1e6));
  }
  if (delays.some((delay, at) => at > 0 && delay <= (delays[at - 1] ?? 0))) {
    return err(`-recheck=${text}: each must be longer than the one before`);
  }
  return ok(delays);
}

/** Adds the cause and the next step to a message that quotes a refusal by ACLs: Consul's, or that of the gateway `to`. */
export function withTokenHint(message: string, settings: SourceSettings & Partial<Settings>): string {
  const gateway = settings.target && parseAddress(settings.target.address);
  const hint = tokenHint(
    message,
    gateway?.ok === true && message.startsWith(`${gateway.value.shown}:`)
      ? { isSent: settings.target?.token !== '', givenBy: '-to-token or GRAPEVINE_HTTP_TOKEN' }
      : { isSent: settings.source.token !== '', givenBy: '-token, -from-token-file or CONSUL_HTTP_TOKEN' },
  );
  return hint === undefined ? message : `${message}\nHint: ${hint}.`;
}
