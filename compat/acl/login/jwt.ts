import { createPublicKey, type KeyObject } from 'node:crypto';
import { compactVerify, decodeProtectedHeader } from 'jose';
import * as z from 'zod/mini';
import { err, ok, type Result } from '../../../src/kernel/result.ts';
import type { JsonObject } from '../../wire/go-json.ts';
import type { AskJson, Identity, LoginMethod } from './identity.ts';
import { MethodConfig } from './method-config.ts';

const fields = {
  JWTSupportedAlgs: 'texts',
  BoundAudiences: 'texts',
  BoundIssuer: 'text',
  ClaimMappings: 'map',
  ListClaimMappings: 'map',
  OIDCDiscoveryURL: 'text',
  OIDCDiscoveryCACert: 'text',
  JWKSURL: 'text',
  JWKSCACert: 'text',
  JWTValidationPubKeys: 'texts',
  ExpirationLeeway: 'duration',
  NotBeforeLeeway: 'duration',
  ClockSkewLeeway: 'duration',
} as const;

/** Only asymmetric algorithms. With a symmetric one, anybody could sign a token with the public key as the secret. */
const algorithms = ['RS256', 'RS384', 'RS512', 'ES256', 'ES384', 'ES512', 'PS256', 'PS384', 'PS512', 'EdDSA'];

/** How far a missing expiry or start is from the other time, and how far clocks may differ. Consul's, in seconds. */
const derivedLeeway = 150;
const skewLeeway = 60;
/** With discovery: how long before its `nbf` a token is accepted. */
const discoveryLeeway = 300;
/** Keys are read again for an unknown one, at most this often. The value is an estimate. */
const keysMsMin = 10_000;

interface Key {
  readonly id: string | undefined;
  readonly key: KeyObject;
}

interface KeySet {
  readonly keys: readonly Key[];
  /** The ways in which they may sign. */
  readonly algorithms: readonly string[];
}

/** Finds the keys that may have signed a token. `again`: those at hand did not. */
type Keys = (again: boolean) => Promise<KeySet>;

/** The auth method `jwt`. `fleetMs`: the wall clock. */
export function openJwt(given: JsonObject, ask: AskJson, fleetMs: () => number): Result<LoginMethod, string> {
  const read = MethodConfig.read(given, fields);
  if (!read.ok) return read;
  const config = read.value;
  const [discovery, jwks, pems] = [
    config.text('OIDCDiscoveryURL'),
    config.text('JWKSURL'),
    config.texts('JWTValidationPubKeys'),
  ] as const;
  if ([discovery !== '', jwks !== '', pems.length > 0].filter(Boolean).length !== 1) {
    const wanted = "exactly one of 'JWTValidationPubKeys', 'JWKSURL', or 'OIDCDiscoveryURL' must be set";
    return err(`${wanted} for type "jwt"`);
  }
  const unsupported = config.texts('JWTSupportedAlgs').find((each) => !algorithms.includes(each));
  if (unsupported !== undefined) return err(`Invalid supported algorithm: ${unsupported}`);
  const keys = pems.length > 0 ? configuredKeys(pems) : ok(remoteKeys(config, ask, fleetMs));
  if (!keys.ok) return keys;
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
      const claims = await verified(bearer, keys.value);
      const claimsProblem = discovery === '' ? plainProblem : discoveryProblem;
      const problem = claimsProblem(claims, config, fleetMs() / 1000) ?? audienceProblem(claims, config);
      if (problem !== undefined) throw new Error(problem);
      return identityOf(claims, values, lists);
    },
  });
}

function configuredKeys(pems: readonly string[]): Result<Keys, string> {
  try {
    const keys = pems.map((pem) => ({ id: undefined, key: createPublicKey(pem) }));
    // As in Consul, a configured key may sign in every way that fits it.
    return ok(() => Promise.resolve({ keys, algorithms }));
  } catch {
    return err('error parsing public key: data does not contain any valid public keys');
  }
}

const keySet = z.object({ keys: z.array(z.looseObject({ kty: z.string(), kid: z.optional(z.string()) })) });
const discovered = z.object({
  issuer: z.string(),
  jwks_uri: z.string(),
  id_token_signing_alg_values_supported: z.nullish(z.array(z.string())),
});

/** Keys of a server, read when they are first needed, and again for a token that none of them has signed. */
function remoteKeys(config: MethodConfig, ask: AskJson, fleetMs: () => number): Keys {
  let existing: { readonly set: KeySet; readonly atMs: number } | undefined;
  return async (again) => {
    if (existing === undefined || (again && fleetMs() - existing.atMs >= keysMsMin)) {
      existing = { set: await readKeys(config, ask), atMs: fleetMs() };
    }
    return existing.set;
  };
}

async function readKeys(config: MethodConfig, ask: AskJson): Promise<KeySet> {
  const issuer = config.text('OIDCDiscoveryURL');
  const ca = config.text(issuer === '' ? 'JWKSCACert' : 'OIDCDiscoveryCACert');
  const { url, offered } =
    issuer === '' ? { url: config.text('JWKSURL'), offered: algorithms } : await discover(issuer, ca, ask);
  const chosen = config.texts('JWTSupportedAlgs');
  const keys = keySet.parse(await ask(url, { ca })).keys.flatMap((jwk): readonly Key[] => {
    try {
      return [{ id: jwk.kid, key: createPublicKey({ key: jwk, format: 'jwk' }) }];
    } catch {
      // A set may also hold keys of other types.
      return [];
    }
  });
  return { keys, algorithms: chosen.length > 0 ? chosen : offered };
}

/** Where an issuer has its keys, and how it signs. An issuer that does not say uses RS256. */
async function discover(
  issuer: string,
  ca: string,
  ask: AskJson,
): Promise<{ readonly url: string; readonly offered: readonly string[] }> {
  const url = `${issuer.replace(/\/$/, '')}/.well-known/openid-configuration`;
  const document = discovered.parse(await ask(url, { ca }));
  if (document.issuer !== issuer) throw new Error(`issuer did not match: ${issuer} says ${document.issuer}`);
  const offered = algorithms.filter((each) => document.id_token_signing_alg_values_supported?.includes(each));
  return { url: document.jwks_uri, offered: offered.length > 0 ? offered : ['RS256'] };
}

type Claims = Readonly<Record<string, unknown>>;

async function verified(bearer: string, keys: Keys): Promise<Claims> {
  let id: string | undefined;
  try {
    id = decodeProtectedHeader(bearer).kid;
  } catch {
    throw new Error('error parsing token: it is no JWT');
  }
  for (const again of [false, true]) {
    const { keys: all, algorithms: supported } = await keys(again);
    const options = { algorithms: [...supported] };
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

/** The registered claims have fixed types. An `exp` of another type must not count as a missing one. */
function isClaims(given: unknown): given is Claims {
  if (typeof given !== 'object' || given === null) return false;
  const are = (type: string, names: readonly string[]): boolean =>
    names
      .map((name) => (given as Claims)[name] ?? undefined)
      .every((value) => ['undefined', type].includes(typeof value));
  return are('string', ['iss', 'sub', 'jti']) && are('number', ['iat', 'nbf', 'exp']);
}

/**
 * With discovery the issuer is that of the URL: a provider signs for all its tenants with the same keys. As in Consul,
 * `exp` is required, and `BoundIssuer` and the leeways are not used.
 */
function discoveryProblem({ iss, exp, nbf }: Claims, config: MethodConfig, now: number): string | undefined {
  const issuer = config.text('OIDCDiscoveryURL');
  const failed = (why: string): string => `error validating signature: oidc: ${why}`;
  // Google leaves out the scheme in some of its tokens.
  if (iss !== issuer && !(issuer === 'https://accounts.google.com' && iss === 'accounts.google.com')) {
    return failed(
      `id token issued by a different provider, expected "${issuer}" got ${JSON.stringify(iss ?? '')}`,
    );
  }
  if (typeof exp !== 'number' || exp < now) return failed('token is expired');
  return typeof nbf === 'number' && now + discoveryLeeway < nbf
    ? failed('token not valid yet (nbf)')
    : undefined;
}

/** With configured keys or `JWKSURL`. */
function plainProblem(claims: Claims, config: MethodConfig, now: number): string | undefined {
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
  const given = (
    Array.isArray(aud) ? aud : aud === undefined || aud === null ? [] : [aud]
  ) as readonly unknown[];
  if (bound.length === 0 && given.length > 0 && config.text('OIDCDiscoveryURL') === '') {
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
    if (found === undefined) continue;
    const texts = (Array.isArray(found) ? found : [found]).map(textOf);
    if (texts.includes(undefined))
      throw new Error(`"${claim}" list claim could not be converted to string list`);
    list[name] = texts.filter((text): text is string => text !== '');
  }
  return { variables, fields: { value, list } };
}

/** '' for a claim that is not there; undefined for one that is no single value. */
function textOf(found: unknown): string | undefined {
  if (found === undefined) return '';
  // Consul drops the fraction of a number.
  if (typeof found === 'number') return String(Math.trunc(found));
  return typeof found === 'string' || typeof found === 'boolean' ? String(found) : undefined;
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
