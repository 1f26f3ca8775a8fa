// oxlint-disable-next-line import/no-unassigned-import -- the package of certificates needs it, and leaves the choice open
import 'reflect-metadata';
import {
  createPrivateKey,
  KeyObject,
  randomBytes,
  webcrypto,
  X509Certificate as NodeCertificate,
} from 'node:crypto';
import {
  AuthorityKeyIdentifierExtension,
  BasicConstraintsExtension,
  ExtendedKeyUsage,
  ExtendedKeyUsageExtension,
  KeyUsageFlags,
  KeyUsagesExtension,
  SubjectAlternativeNameExtension,
  SubjectKeyIdentifierExtension,
  X509Certificate,
  X509CertificateGenerator,
  type Extension,
} from '@peculiar/x509';
import { CommandFailure } from '../../../compat/client/failure.ts';
import { permitNames, permittedNames } from './name-constraints.ts';

/** Both as PEM. */
export interface Pair {
  readonly certificate: string;
  readonly key: string;
}

export interface LeafOptions {
  readonly name: string;
  readonly dnsNames: readonly string[];
  readonly addresses: readonly string[];
  readonly days: number;
  readonly usages: readonly ('server' | 'client')[];
}

const curve = { name: 'ECDSA', namedCurve: 'P-256' } as const;
const signingAlgorithm = { name: 'ECDSA', hash: 'SHA-256' } as const;
const dayMs = 86_400_000;

export interface CaOptions {
  readonly name: string | undefined;
  readonly uri: string | undefined;
  readonly days: number;
  /** The only names that it may sign for; undefined: any. */
  readonly permitted: readonly string[] | undefined;
}

/** A CA that signs itself. */
export async function createCa({ name, uri, days, permitted }: CaOptions): Promise<Pair> {
  const keys = await newKeys();
  const serialNumber = newSerialNumber();
  const certificate = await X509CertificateGenerator.createSelfSigned({
    serialNumber,
    name: [{ CN: [name ?? `Grapevine CA ${serialNumber}`] }, { O: ['Grapevine'] }],
    ...validFor(days),
    keys,
    signingAlgorithm,
    extensions: [
      new BasicConstraintsExtension(true, undefined, true),
      new KeyUsagesExtension(
        KeyUsageFlags.digitalSignature | KeyUsageFlags.keyCertSign | KeyUsageFlags.cRLSign,
        true,
      ),
      await SubjectKeyIdentifierExtension.create(keys.publicKey),
      await AuthorityKeyIdentifierExtension.create(keys.publicKey),
      ...(uri === undefined ? [] : [new SubjectAlternativeNameExtension([{ type: 'url', value: uri }])]),
      ...(permitted === undefined ? [] : [permitNames(permitted)]),
    ],
  });
  return { certificate: pemOf(certificate), key: await pemOfKey(keys.privateKey) };
}

export async function createLeaf(ca: Pair, options: LeafOptions): Promise<Pair> {
  const signingKey = await keyOfCa(ca);
  const issuer = new X509Certificate(ca.certificate);
  checkNames(issuer.extensions, options.dnsNames);
  const keys = await newKeys();
  const issuerKeyId = issuer.getExtension(SubjectKeyIdentifierExtension)?.keyId;
  const usages = { server: ExtendedKeyUsage.serverAuth, client: ExtendedKeyUsage.clientAuth };
  const certificate = await X509CertificateGenerator.create({
    serialNumber: newSerialNumber(),
    subject: `CN=${options.name}`,
    issuer: issuer.subjectName,
    ...validFor(options.days),
    publicKey: keys.publicKey,
    signingKey,
    signingAlgorithm: { ...signingAlgorithm, name: signingKey.algorithm.name },
    extensions: [
      new BasicConstraintsExtension(false, undefined, true),
      new KeyUsagesExtension(KeyUsageFlags.digitalSignature | KeyUsageFlags.keyEncipherment, true),
      ...(options.usages.length === 0
        ? []
        : [new ExtendedKeyUsageExtension(options.usages.map((each) => usages[each]))]),
      await SubjectKeyIdentifierExtension.create(keys.publicKey),
      // A CA of another maker may have derived its key's id in another way.
      ...(issuerKeyId === undefined ? [] : [new AuthorityKeyIdentifierExtension(issuerKeyId)]),
      new SubjectAlternativeNameExtension([
        ...options.dnsNames.map((value) => ({ type: 'dns' as const, value })),
        ...options.addresses.map((value) => ({ type: 'ip' as const, value })),
      ]),
    ],
  });
  return { certificate: pemOf(certificate), key: await pemOfKey(keys.privateKey) };
}

function newKeys(): Promise<webcrypto.CryptoKeyPair> {
  return webcrypto.subtle.generateKey(curve, true, ['sign', 'verify']);
}

/** Positive, as RFC 5280 requires it. */
function newSerialNumber(): string {
  const bytes = randomBytes(16);
  bytes.writeUInt8((bytes.readUInt8(0) & 0x7f) | 0x40, 0);
  return bytes.toString('hex');
}

function validFor(days: number): { readonly notBefore: Date; readonly notAfter: Date } {
  const now = Date.now();
  return { notBefore: new Date(now), notAfter: new Date(now + days * dayMs) };
}

function checkNames(extensions: readonly Extension[], names: readonly string[]): void {
  const permitted = permittedNames(extensions);
  const refused = names.find(
    (name) => permitted?.some((domain) => name === domain || name.endsWith(`.${domain}`)) === false,
  );
  if (refused === undefined) return;
  throw new CommandFailure(
    `x509: a root or intermediate certificate is not authorized to sign for this name: DNS name ${JSON.stringify(refused)} is not permitted by any constraint`,
  );
}

/** The key may be one of RSA or of an elliptic curve. */
async function keyOfCa({ certificate, key }: Pair): Promise<webcrypto.CryptoKey> {
  const parsed = decoded('CA key', () => createPrivateKey(key));
  if (!decoded('CA', () => new NodeCertificate(certificate)).checkPrivateKey(parsed)) {
    throw new CommandFailure('Error reading CA key: it is not the key of the CA');
  }
  const jwk = decoded('CA key', () => parsed.export({ format: 'jwk' }));
  const algorithms: Readonly<Record<string, webcrypto.RsaHashedImportParams | webcrypto.EcKeyImportParams>> =
    {
      RSA: { name: 'RSASSA-PKCS1-v1_5', hash: signingAlgorithm.hash },
      EC: { name: 'ECDSA', namedCurve: jwk.crv ?? '' },
    };
  const algorithm = algorithms[jwk.kty ?? ''];
  if (algorithm === undefined)
    throw new CommandFailure('Error reading CA key: only RSA and ECDSA keys are supported');
  return webcrypto.subtle.importKey('jwk', jwk, algorithm, false, ['sign']);
}

function decoded<T>(what: string, decode: () => T): T {
  try {
    return decode();
  } catch (error) {
    throw new CommandFailure(
      `Error reading ${what}: it must be PEM, without a password (${(error as Error).message})`,
    );
  }
}

function pemOf(certificate: X509Certificate): string {
  return `${certificate.toString('pem')}\n`;
}

async function pemOfKey(key: webcrypto.CryptoKey): Promise<string> {
  return KeyObject.from(key).export({ type: 'sec1', format: 'pem' });
}
