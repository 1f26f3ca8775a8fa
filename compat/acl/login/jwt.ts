import { createPublicKey, type KeyObject } from 'node:crypto';
import { compactVerify, decodeProtectedHeader, importJWK, type CryptoKey, type JWK } from 'jose';
import * as z from 'zod/mini';
import { err, ok, type Result } from '../../../src/kernel/result.ts';
import type { JsonObject } from '../../wire/go-json.ts';
import type { AskJson, Identity, LoginMethod } from './identity.ts';
import { MethodConfig } from './method-config.ts';

const names = [
  ...['JWTSupportedAlgs', 'BoundAudiences', 'BoundIssuer', 'ClaimMappings', 'ListClaimMappings'],
  ...['OIDCDiscoveryURL', 'OIDCDiscoveryCACert', 'JWKSURL', 'JWKSCACert', 'JWTValidationPubKeys'],
  ...['ExpirationLeeway', 'NotBeforeLeeway', 'ClockSkewLeeway'],
];

/** Of signatures with a private key: a shared secret would be one that the public keys are no secret for. */
const algorithms = [
  ...['RS256', 'RS384', 'RS512', 'ES256', 'ES384', 'ES512', 'PS256', 'PS384', 'PS512', 'EdDSA'],
];

/** How far a missing expiry or start is from the other time, and how far clocks may differ. Consul's, in seconds. */
const derivedLeeway = 150;
const skewLeeway = 60;
/** Keys are read again for an unknown one, at most so often. Guess. */
const keysMsMin = 10_000;

interface Key {
  readonly id: string | undefined;
  readonly key: KeyObject | CryptoKey | Uint8Array;
}

/** Finds the keys that may have signed a token. `again`: those at hand did not. */
type Keys = (again: boolean) => Promise<readonly Key[]>;

/** The auth method `jwt`. `nowMs`: the wall clock. */
export function openJwt(given: JsonObject, ask: AskJson, nowMs: () => number): Result<LoginMethod, string> {
  const read = MethodConfig.read(given, names);
  if (!read.ok) return read;
  const config = read.value;
  const [discovery, jwks, pems] = [
    ...[config.text('OIDCDiscoveryURL'), config.text('JWKSURL')],
    config.texts('JWTValidationPubKeys'),
  ] as const;
  if ([discovery !== '', jwks !== '', pems.length > 0].filter(Boolean).length !== 1) {
    const wanted = "exactly one of 'JWTValidationPubKeys', 'JWKSURL', or 'OIDCDiscoveryURL' must be set";
    return err(`${wanted} for type "jwt"`);
  }
  const unsupported = config.texts('JWTSupportedAlgs').find((each) => !algorithms.includes(each));
  if (unsupported !== undefined) return err(`Invalid supported algorithm: ${unsupported}`);
  const keys = pems.length > 0 ? configuredKeys(pems) : ok(remoteKeys(config, ask, nowMs));
  if (!keys.ok) return keys;
  // As in Consul a configured key may sign in every way that fits it, and an issuer that says nothing else uses RS256.
  const chosen = pems.length > 0 ? [] : config.texts('JWTSupportedAlgs');
  const supported = chosen.length > 0 ? chosen : discovery === '' ? algorithms : ['RS256'];
  const [values, lists] = [config.map('ClaimMappings'), config.map('ListClaimMappings')];
  return ok({
    shape: {
      kind: 'struct',
      fields: {
        value: { kind: 'map', values: { kind: 'string' } },
        list: { kind: 'map', values: { kind: 'strings' } },
      },
    },
    variables: values.map(([, name]) => `value.${name}`),
    identify: async (bearer) => {
      if (bearer === '') throw new Error('missing jwt');
      const claims = await verified(bearer, keys.value, supported);
      const problem = timeProblem(claims, config, nowMs() / 1000) ?? audienceProblem(claims, config);
      if (problem !== undefined) throw new Error(problem);
      return identityOf(claims, values, lists);
    },
  });
}

function configuredKeys(pems: readonly string[]): Result<Keys, string> {
  try {
    const keys = pems.map((pem) => ({ id: undefined, key: createPublicKey(pem) }));
    return ok(() => Promise.resolve(keys));
  } catch {
    return err('error parsing public key: data does not contain any valid public keys');
  }
}

const keySet = z.object({ keys: z.array(z.looseObject({ kty: z.string(), kid: z.optional(z.string()) })) });
const discovered = z.object({ issuer: z.string(), jwks_uri: z.string() });

/** Keys of a server, read when they are first needed, and again for a token that none of them has signed. */
function remoteKeys(config: MethodConfig, ask: AskJson, nowMs: () => number): Keys {
  let held: { readonly keys: readonly Key[]; readonly atMs: number } | undefined;
  return async (again) => {
    if (held !== undefined && (!again || nowMs() - held.atMs < keysMsMin)) return held.keys;
    const issuer = config.text('OIDCDiscoveryURL');
    const ca = config.text(issuer === '' ? 'JWKSCACert' : 'OIDCDiscoveryCACert');
    let url = config.text('JWKSURL');
    if (issuer !== '') {
      const document = discovered.parse(
        await ask(`${issuer.replace(/\/$/, '')}/.well-known/openid-configuration`, { ca }),
      );
      if (document.issuer !== issuer)
        throw new Error(`issuer did not match: ${issuer} says ${document.issuer}`);
      url = document.jwks_uri;
    }
    const found = keySet.parse(await ask(url, { ca })).keys;
    const imported = await Promise.all(
      found.map(async (jwk): Promise<readonly Key[]> => {
        const key = await importJWK(
          jwk as JWK,
          (jwk['alg'] as string | undefined) ?? algorithmFor(jwk),
        ).catch(() => undefined);
        return key === undefined ? [] : [{ id: jwk.kid, key }];
      }),
    );
    held = { keys: imported.flat(), atMs: nowMs() };
    return held.keys;
  };
}

/** For a key that does not name its own: keys are read for one algorithm. */
function algorithmFor({ kty, crv }: { readonly kty: string; readonly crv?: unknown }): string {
  if (kty === 'RSA') return 'RS256';
  if (kty === 'OKP') return 'EdDSA';
  return crv === 'P-521' ? 'ES512' : crv === 'P-384' ? 'ES384' : 'ES256';
}

type Claims = Readonly<Record<string, unknown>>;

async function verified(bearer: string, keys: Keys, supported: readonly string[]): Promise<Claims> {
  let id: string | undefined;
  try {
    id = decodeProtectedHeader(bearer).kid;
  } catch {
    throw new Error('error parsing token: it is no JWT');
  }
  const options = { algorithms: [...supported] };
  for (const again of [false, true]) {
    const all = await keys(again);
    const named = all.filter((each) => each.id !== undefined && each.id === id);
    for (const { key } of named.length > 0 ? named : all) {
      const payload = await compactVerify(bearer, key, options).then(
        (found) => found.payload,
        () => undefined,
      );
      if (payload === undefined) continue;
      const claims: unknown = JSON.parse(new TextDecoder().decode(payload));
      if (isClaims(claims)) return claims;
    }
  }
  throw new Error('no known key successfully validated the token signature');
}

/** Some claims are texts in every JWT. */
function isClaims(given: unknown): given is Claims {
  if (typeof given !== 'object' || given === null) return false;
  return ['iss', 'sub', 'jti'].every((name) =>
    ['undefined', 'string'].includes(typeof (given as Claims)[name]),
  );
}

function timeProblem(claims: Claims, config: MethodConfig, now: number): string | undefined {
  const [issued, starts, ends] = ['iat', 'nbf', 'exp'].map((name) => {
    const value = claims[name];
    return typeof value === 'number' && value !== 0 ? value : undefined;
  });
  if (issued === undefined && starts === undefined && ends === undefined) {
    return 'no issue time, notbefore, or expiration time encoded in token';
  }
  const leeway = (name: string, byDefault: number): number => {
    const seconds = config.seconds(name);
    return seconds === 0 ? byDefault : Math.max(0, seconds);
  };
  const latest = Math.max(issued ?? 0, starts ?? 0);
  const end = ends ?? latest + leeway('ExpirationLeeway', derivedLeeway);
  const start = starts ?? issued ?? end - leeway('NotBeforeLeeway', derivedLeeway);
  const skew = leeway('ClockSkewLeeway', skewLeeway);
  const issuer = config.text('BoundIssuer');
  const failed = (why: string): string => `error validating claims: validation failed, ${why}`;
  if (issuer !== '' && claims['iss'] !== issuer) return failed('invalid issuer claim (iss)');
  if (now + skew < start) return failed('token not valid yet (nbf)');
  if (now - skew > end) return failed('token is expired (exp)');
  return issued !== undefined && now + skew < issued ? failed('token issued in the future (iat)') : undefined;
}

function audienceProblem({ aud }: Claims, config: MethodConfig): string | undefined {
  const bound = config.texts('BoundAudiences');
  const given = (Array.isArray(aud) ? aud : aud === undefined ? [] : [aud]) as readonly unknown[];
  if (bound.length === 0 && given.length > 0) {
    return 'error validating claims: audience claim found in JWT but no audiences are bound';
  }
  return bound.length === 0 || given.some((each) => bound.includes(String(each)))
    ? undefined
    : 'error validating claims: aud claim does not match any bound audience';
}

function identityOf(
  claims: Claims,
  values: readonly (readonly [string, string])[],
  lists: readonly (readonly [string, string])[],
): Identity {
  const variables: Record<string, string> = {};
  const value: Record<string, string> = {};
  const list: Record<string, readonly string[]> = {};
  for (const [claim, name] of values) {
    const found = claimAt(claims, claim);
    const text = textOf(found);
    if (text === undefined) throw new Error(`error converting claim '${claim}' to string from unknown type`);
    // A missing claim is empty in names, and absent for selectors: Nomad tells its tasks from its services so.
    variables[`value.${name}`] = text;
    if (found !== undefined) value[name] = text;
  }
  for (const [claim, name] of lists) {
    const found = claimAt(claims, claim);
    if (found !== undefined) list[name] = (Array.isArray(found) ? found : [found]).map(String);
  }
  return { variables, fields: { value, list } };
}

/** '' for a claim that is not there; undefined for one that is no single value. */
function textOf(found: unknown): string | undefined {
  if (found === undefined) return '';
  return typeof found === 'string' || typeof found === 'number' || typeof found === 'boolean'
    ? String(found)
    : undefined;
}

/** A claim by its name or, with a slash at the start, by a JSON pointer. */
function claimAt(claims: Claims, claim: string): unknown {
  if (!claim.startsWith('/')) return claims[claim] ?? undefined;
  let found: unknown = claims;
  for (const part of claim.slice(1).split('/')) {
    const name = part.replaceAll('~1', '/').replaceAll('~0', '~');
    found = typeof found === 'object' && found !== null ? (found as Claims)[name] : undefined;
  }
  return found ?? undefined;
}
