import type { TlsConfig } from '../config/agent-config.ts';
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
