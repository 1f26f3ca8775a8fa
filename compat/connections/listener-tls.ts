import type { AgentTlsConfig, TlsConfig } from '../config/agent-config.ts';
import { readTlsFiles, type TlsFiles } from './tls-files.ts';

/** Options of an HTTPS listener, for Node's `https.createServer`. */
export interface TlsOptions extends TlsFiles {
  /** Clients must show a certificate that `ca` signed. */
  readonly requestCert: boolean;
  readonly rejectUnauthorized: boolean;
  readonly handshakeTimeout: number;
}

/** Reads the certificates of a listener. With `verifyIncoming`, a client needs a certificate of the authorities, with any name. */
export function readTls(config: TlsConfig, handshakeMsMax: number): TlsOptions {
  return {
    ...readTlsFiles(config, 'HTTPS'),
    requestCert: config.verifyIncoming,
    rejectUnauthorized: config.verifyIncoming,
    handshakeTimeout: handshakeMsMax,
  };
}

/** The listener for hosts asks every client for a certificate, and judges it with the first request, because a token may do instead. */
export function readHostTls(config: AgentTlsConfig, handshakeMsMax: number): TlsOptions {
  return {
    ...readTlsFiles(config, 'grapevine.listen_for_hosts'),
    requestCert: true,
    rejectUnauthorized: false,
    handshakeTimeout: handshakeMsMax,
  };
}
