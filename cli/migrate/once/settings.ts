import { readFileSync } from 'node:fs';
import {
  type ConsulEnvironment,
  defaultAddress,
  type Environment,
  readConsulEnvironment,
} from '../../../compat/client/consul-environment.ts';
import { parseGoDuration } from '../../../compat/wire/go-duration.ts';
import {
  certificatesOf,
  namesAddress,
  verificationOf,
  withScheme,
} from '../../../migration/terminal/tls-environment.ts';
import { errorText } from '../../../src/kernel/error-text.ts';
import { err, ok, type Result } from '../../../src/kernel/result.ts';
import { normalisePrefixes } from '../../../migration/consul/rules/leaves.ts';
import { parseAddress, type HttpAddress, type TlsSettings } from '../../../migration/consul/http/address.ts';
import { Connection, type ConnectionOptions } from '../../../migration/consul/http/connection.ts';
import { tokenHint } from '../../../compat/text/hints.ts';
import type { SourceFlags } from '../source-flags.ts';
import type { Clock } from '../../../src/kernel/clock.ts';

/** The flags that `migrate copy` and `migrate compare` share, as typed. */
export type CommonFlags = SourceFlags & {
  readonly to?: string;
  readonly toToken?: string;
  readonly toCaFile?: string;
  readonly prefix?: readonly string[];
  readonly kvOnly?: boolean;
  readonly catalogOnly?: boolean;
};

export type SourceSettings = {
  readonly from: string;
  readonly sourceToken: string;
  readonly sourceTls: TlsSettings;
  readonly sourceAuthorization: string | undefined;
  readonly timeoutMs: number;
  readonly requestsPerSecondMax: number;
  readonly concurrencyMax: number;
};

export type Settings = SourceSettings & {
  readonly to: string;
  readonly targetToken: string;
  readonly targetTls: TlsSettings;
  readonly targetAuthorization: string | undefined;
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
  flags: SourceFlags,
  env: Environment,
  hasOneSide = false,
): Result<SourceSettings, string> {
  const set = readConsulEnvironment(env);
  const from = flags.from ?? '';
  if (from === '') return err('-from is missing: the address of Consul, such as http://127.0.0.1:8500');
  const source = parseAddress(from);
  if (!source.ok) return err(`-from: ${source.error}`);
  const timeout = parseGoDuration(flags.timeout ?? '30s');
  if (!timeout.ok || timeout.value <= 0)
    return err(`-timeout=${flags.timeout ?? ''}: a duration such as 30s`);
  const rps = flags.rps ?? 200;
  if (rps < 1) return err(`-rps=${rps}: at least 1`);
  const concurrency = flags.concurrency ?? 8;
  if (concurrency < 1 || concurrency > 128) return err(`-concurrency=${concurrency}: from 1 to 128`);
  const tokenFile = flags.fromTokenFile ?? (firstSet(flags.token) === undefined ? set.tokenFile : undefined);
  const isNamed = namesAddress(set, from) ?? hasOneSide;
  return withFiles(() => ({
    from,
    sourceToken:
      tokenFile === undefined
        ? (firstSet(flags.token, set.token) ?? '')
        : readFileSync(tokenFile, 'utf8').trim(),
    sourceAuthorization: isNamed ? set.authorization : undefined,
    sourceTls: {
      ...certificatesFor(source.value, set),
      ...(isNamed && verificationOf(set)),
      ...fileSetting('ca', flags.caFile),
      ...fileSetting('cert', flags.clientCert),
      ...fileSetting('key', flags.clientKey),
      ...(flags.tlsServerName === undefined ? {} : { servername: flags.tlsServerName }),
      ...(flags.tlsSkipVerify === true ? { rejectUnauthorized: false } : {}),
    },
    timeoutMs: timeout.value / 1e6,
    requestsPerSecondMax: rps,
    concurrencyMax: concurrency,
  }));
}

/** As `readSourceSettings`, for a command that also has a gateway. */
export function readSettings(flags: CommonFlags, env: Environment): Result<Settings, string> {
  const source = readSourceSettings(flags, env);
  if (!source.ok) return source;
  const set = readConsulEnvironment(env);
  const to = firstSet(flags.to) ?? withScheme(set.gatewayAddress ?? defaultAddress, set);
  const [from, target] = [parseAddress(source.value.from), parseAddress(to)];
  if (!target.ok) return err(`-to: ${target.error}`);
  if (from.ok && from.value.shown === target.value.shown) {
    const hint = flags.to === undefined ? ': name the gateway with -to or GRAPEVINE_HTTP_ADDR' : '';
    return err(`Consul and the gateway are the same, ${target.value.shown}${hint}`);
  }
  if (flags.kvOnly === true && flags.catalogOnly === true)
    return err('-kv-only and -catalog-only exclude each other');
  return withFiles(() => ({
    ...source.value,
    to,
    targetToken: firstSet(flags.toToken, env['GRAPEVINE_HTTP_TOKEN']) ?? '',
    targetAuthorization: namesAddress(set, to) === false ? undefined : set.authorization,
    targetTls: {
      ...certificatesFor(target.value, set),
      ...verificationOf(set),
      ...fileSetting('ca', flags.toCaFile),
    },
    prefixes: normalisePrefixes(flags.prefix ?? ['']),
    kv: flags.catalogOnly !== true,
    catalog: flags.kvOnly !== true,
  }));
}

/** The error says which file cannot be read. */
function withFiles<T>(read: () => T): Result<T, string> {
  try {
    return ok(read());
  } catch (error) {
    return err(errorText(error));
  }
}

function certificatesFor({ baseUrl }: HttpAddress, set: ConsulEnvironment): TlsSettings {
  return baseUrl.startsWith('https:') ? certificatesOf(set) : {};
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
    address: settings.from,
    token: settings.sourceToken,
    tls: settings.sourceTls,
    authorization: settings.sourceAuthorization,
    concurrencyMax: settings.concurrencyMax,
    requestsPerSecondMax: settings.requestsPerSecondMax,
    signal,
    ...told('source', settings.from),
  });
  // No signal here: after an interrupt, `migrate copy` still writes what it has read.
  const target = new Connection({
    ...shared,
    address: settings.to,
    token: settings.targetToken,
    tls: settings.targetTls,
    authorization: settings.targetAuthorization,
    concurrencyMax: settings.concurrencyMax,
    requestsPerSecondMax: 100_000,
    ...told('target', settings.to),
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

function firstSet(...values: readonly (string | undefined)[]): string | undefined {
  return values.find((value) => value !== undefined && value !== '');
}

function fileSetting(name: 'ca' | 'cert' | 'key', path: string | undefined): TlsSettings {
  return path === undefined || path === '' ? {} : { [name]: readFileSync(path, 'utf8') };
}

/** Adds the cause and the next step to a message that quotes a refusal by ACLs: Consul's, or that of the gateway `to`. */
export function withTokenHint(message: string, settings: SourceSettings & Partial<Settings>): string {
  const gateway = settings.to === undefined ? undefined : parseAddress(settings.to);
  const hint = tokenHint(
    message,
    gateway?.ok === true && message.startsWith(`${gateway.value.shown}:`)
      ? { isSent: settings.targetToken !== '', givenBy: '-to-token or GRAPEVINE_HTTP_TOKEN' }
      : { isSent: settings.sourceToken !== '', givenBy: '-token, -from-token-file or CONSUL_HTTP_TOKEN' },
  );
  return hint === undefined ? message : `${message}\nHint: ${hint}.`;
}
