import { X509Certificate } from 'node:crypto';
import { readFileSync, statSync } from 'node:fs';
import type { Logger } from '../../src/kernel/logger.ts';
import type { AgentConfig, AgentTlsConfig } from '../config/agent-config.ts';
import { certificatePattern } from '../connections/authorities.ts';
import { filesIn } from '../connections/authority-files.ts';
import type { Metrics } from './metrics.ts';

/** When a certificate is valid, by the wall clock. */
interface Validity {
  readonly fromMs: number;
  readonly toMs: number;
}

interface CertificateFile extends Validity {
  readonly file: string;
  /** The agent shows it as its own: it is no authority's, and not the migration's. */
  readonly isOfAgent: boolean;
}

const hourMs = 3_600_000;

/** As in Consul, a certificate expires soon in the last 40% of its lifetime, or its last 28 days if that is less. */
const [warningShare, warningMsMax] = [0.4, 28 * 24 * hourMs];

/** Tells when the certificates in use expire: as metrics, in the log, and for `status`. */
export class CertificateExpiry {
  readonly #log: Logger;
  readonly #wallMs: () => number;
  #files: readonly CertificateFile[] = [];
  #warnedMs = -Infinity;

  /** `wallMs`: the clock of this machine, by which TLS judges. Its timer does not keep the process alive. */
  constructor(config: AgentConfig, metrics: Pick<Metrics, 'gauges'>, log: Logger, wallMs: () => number) {
    this.#log = log;
    this.#wallMs = wallMs;
    metrics.gauges('agent.tls.cert.expiry', () => {
      const endMs = Math.min(...this.#files.filter(({ isOfAgent }) => isOfAgent).map(({ toMs }) => toMs));
      return endMs === Infinity ? [] : [{ labels: {}, value: Math.trunc((endMs - wallMs()) / 1000) }];
    });
    metrics.gauges('grapevine.tls.expires_soon', () =>
      this.#files.map((each) => ({ labels: { file: each.file }, value: Number(this.#expiresSoon(each)) })),
    );
    this.read(config);
    setInterval(() => this.#warn(), 60_000).unref();
  }

  /** To be called after a reload. A file that was renewed without one is not in use yet. */
  read({ httpsListeners, httpsTls, gatewayTls, hostListener, checks, migration }: AgentConfig): void {
    const files = new Map<string, CertificateFile>();
    const ofSource = migration.sources.length > 0 ? migration : undefined;
    for (const tls of [
      ofSource,
      httpsListeners.length > 0 ? httpsTls : undefined,
      gatewayTls,
      hostListener?.tls,
      checks.agentTls,
    ]) {
      const { caFile = '', caPath = '', certFile = '' }: Partial<AgentTlsConfig> = tls ?? {};
      // Old authorities may stay beside a new one. A chain ends with its first link that does.
      for (const file of [caFile, caPath]) {
        const authority = validitiesIn(file).at(-1);
        if (authority !== undefined) files.set(file, { ...authority, file, isOfAgent: false });
      }
      const [own] = validitiesIn(certFile);
      if (own !== undefined) files.set(certFile, { ...own, file: certFile, isOfAgent: tls !== ofSource });
    }
    this.#files = [...files.values()];
    this.#warnedMs = -Infinity;
    this.#warn();
  }

  /** One line for each certificate that expires soon, or has expired. */
  warnings(): readonly string[] {
    return this.#files
      .filter((each) => this.#expiresSoon(each))
      .map(
        ({ file, toMs }) =>
          `the TLS certificate in ${file} ${toMs < this.#wallMs() ? 'expired' : 'expires'} at ${new Date(toMs).toISOString()}: ` +
          'replace it, and run `grapevine reload`',
      );
  }

  #expiresSoon({ fromMs, toMs }: Validity): boolean {
    return toMs - this.#wallMs() < Math.min(warningShare * (toMs - fromMs), warningMsMax);
  }

  #warn(): void {
    if (Math.abs(this.#wallMs() - this.#warnedMs) < hourMs) return;
    for (const text of this.warnings()) {
      this.#log.warn({}, text);
      this.#warnedMs = this.#wallMs();
    }
  }
}

/** The validity periods of the certificates in a PEM file or a directory of them, ordered by their end. */
function validitiesIn(path: string): readonly Validity[] {
  if (path === '') return [];
  try {
    return (statSync(path).isDirectory() ? filesIn(path) : [path])
      .flatMap((file) => readFileSync(file, 'latin1').match(certificatePattern) ?? [])
      .map((pem) => new X509Certificate(pem))
      .map(({ validFrom, validTo }) => ({ fromMs: Date.parse(validFrom), toMs: Date.parse(validTo) }))
      .toSorted((a, b) => a.toMs - b.toMs);
  } catch {
    // The part that uses the file reports what is wrong with it.
    return [];
  }
}
