import { X509Certificate } from 'node:crypto';

export const certificatePattern = /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g;

/** Extended key usages, and their object identifiers in DER. */
const uses = [
  { name: '1.3.6.1.5.5.7.3.1', der: '06082b06010505070301' }, // serverAuth
  { name: '1.3.6.1.5.5.7.3.2', der: '06082b06010505070302' }, // clientAuth
];
const anyUse = '2.5.29.37.0';

/**
 * PEM text for Node's option `ca`, in which every certificate ends a chain, as in Go. OpenSSL otherwise requires a chain up to a
 * self-signed root, and refuses an intermediate authority that stands alone. It ends a chain at a `TRUSTED CERTIFICATE`, which is
 * the certificate followed by its permitted uses. Listeners have no other way: they ignore `allowPartialTrustChain`.
 */
export function asTrustAnchors(pem: string): string {
  return pem.replaceAll(certificatePattern, (block) => {
    let certificate: X509Certificate;
    try {
      certificate = new X509Certificate(block);
    } catch {
      // Go skips it, while Node would skip all that follow it.
      return '';
    }
    // The permitted uses override the certificate's own, so they must not be more.
    const own = certificate.keyUsage as readonly string[] | undefined;
    const permitted = uses.filter(({ name }) => own?.some((use) => use === name || use === anyUse) ?? true);
    if (permitted.length === 0) return block;
    const trust = sequence(sequence(Buffer.from(permitted.map(({ der }) => der).join(''), 'hex')));
    const lines = Buffer.concat([certificate.raw, trust])
      .toString('base64')
      .replaceAll(/.{1,64}/g, '$&\n');
    return `-----BEGIN TRUSTED CERTIFICATE-----\n${lines}-----END TRUSTED CERTIFICATE-----`;
  });
}

/** A SEQUENCE of DER, for fewer than 128 bytes. */
function sequence(content: Buffer): Buffer {
  return Buffer.concat([Buffer.from([0x30, content.length]), content]);
}
