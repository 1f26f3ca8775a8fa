import { z } from 'zod';
import type { Resolution } from '../../compat/acl/access-control.ts';
import type { Authorizer } from '../../compat/acl/authorizer.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { anonymousTokenId } from '../../src/state/acl/values.ts';
import type { SourceAcl } from '../../src/state/migration/phases.ts';
import type { AclOrigin } from './acl-origin.ts';
import type { AclVerdict } from './consul-verdicts.ts';
import type { SourceAccess } from './source-access.ts';

const disagreementForm = z.object({
  accessorId: z.string(),
  /** It is about requests that carry no token. */
  isTokenless: z.boolean(),
  /** Only the default token of Consul's agent allows it, and no HTTP client of this gateway has relied on that token. */
  isHarmless: z.boolean().default(false),
  resource: z.string(),
  name: z.string(),
  access: z.string(),
  consulAllows: z.boolean(),
  /** Why the gateway refuses the token altogether; empty: it does not. */
  refusal: z.string(),
});
export type Disagreement = z.infer<typeof disagreementForm>;

/** What one gateway found. It has no secrets. */
export const findingsForm = z.object({
  /** Accessor ids of the tokens that were compared. */
  checked: z.array(z.string()),
  /** The first ones; those that open something come first. */
  disagreements: z.array(disagreementForm),
  /** Tokens that the gateway has seen and could not compare. */
  failed: z.array(z.object({ accessorId: z.string(), why: z.string() })),
  isPartial: z.boolean(),
});
export type Findings = z.infer<typeof findingsForm>;

interface Result {
  readonly atMs: number;
  readonly accessorId: string;
  readonly disagreements: readonly Disagreement[];
  readonly isPartial: boolean;
}

/** A check takes about this long at most. With more tokens than fit in, the next one goes on with those that are left. */
export const checkMsMax = 120_000;
/** The same for a check that accepts older results: a page waits for it. */
const refreshMsMax = 3000;
/** For this long an earlier result stands in for a token that a check has no time for. */
const resultMsMax = 10 * 60_000;
/** A disagreement is checked again after this time, whatever age the caller accepts, because an operator may have fixed it. */
const disagreementMsMax = 10_000;
const tokensAtOnce = 4;
const disagreementsMax = 100;

/** Compares what this gateway allows with what Consul allows, for requests without a token and for each token that it has seen. */
export class VerdictCheck {
  readonly #access: SourceAccess;
  readonly #origin: AclOrigin;
  readonly #monoMs: () => number;
  readonly #hasTokenlessClients: () => boolean;
  /** By secret. */
  readonly #results = new Map<string, Result>();

  constructor(
    access: SourceAccess,
    origin: AclOrigin,
    monoMs: () => number,
    hasTokenlessClients = (): boolean => true,
  ) {
    this.#hasTokenlessClients = hasTokenlessClients;
    this.#access = access;
    this.#origin = origin;
    this.#monoMs = monoMs;
  }

  /** `acl`: what the servers do by default. `ageMsMax`: younger results are not asked for again. */
  async run(acl: SourceAcl, ageMsMax: number): Promise<Findings> {
    const startMs = this.#monoMs();
    const { defaultToken, seenTokens } = this.#access;
    const tokens = new Map([...seenTokens, [defaultToken, seenTokens.get(defaultToken) ?? 'anonymous']]);
    // The gateway forwards a request without a token with its own default token, if it has one.
    if (defaultToken !== '') tokens.delete('');
    for (const [secret, { atMs }] of this.#results)
      if (!tokens.has(secret) || startMs - atMs > resultMsMax) this.#results.delete(secret);
    const due = this.#due([...tokens.keys()], ageMsMax);
    const resolve = this.#access.uncached();
    const problems = new Map<string, string>();
    const work = async (): Promise<void> => {
      for (const secret of due) {
        if (this.#monoMs() - startMs > (ageMsMax === 0 ? checkMsMax : refreshMsMax)) return;
        try {
          // A comparison takes several requests. A token that ends or changes between them fails it, so a second one decides.
          const first = await this.#compare(secret, acl, resolve).catch(() => null);
          const isSettled = first !== null && (first?.disagreements.length ?? 0) === 0;
          const result = isSettled ? first : await this.#compare(secret, acl, this.#access.uncached());
          if (result === undefined) tokens.delete(secret);
          else this.#results.set(secret, result);
        } catch (error) {
          this.#results.delete(secret);
          problems.set(secret, errorText(error));
        }
      }
    };
    await Promise.all(Array.from({ length: tokensAtOnce }, work));
    const results = [...tokens.keys()].flatMap((secret) => this.#results.get(secret) ?? []);
    return {
      checked: results.map(({ accessorId }) => accessorId),
      disagreements: openingFirst(results.flatMap(({ disagreements }) => disagreements)),
      failed: [...tokens]
        .filter(([secret]) => !this.#results.has(secret))
        .map(([secret, accessorId]) => ({
          accessorId,
          why: problems.get(secret) ?? 'not reached yet; the next attempt continues with it',
        })),
      isPartial: results.some(({ isPartial }) => isPartial),
    };
  }

  /** The secrets to ask about, the one with the oldest result first. */
  #due(secrets: readonly string[], ageMsMax: number): Iterable<string> {
    const nowMs = this.#monoMs();
    const dated = secrets.map((secret) => {
      const result = this.#results.get(secret);
      const keptMs = result?.disagreements.length === 0 ? ageMsMax : Math.min(ageMsMax, disagreementMsMax);
      return { secret, keptMs, ageMs: result === undefined ? Number.MAX_VALUE : nowMs - result.atMs };
    });
    return dated
      .filter(({ ageMs, keptMs }) => ageMs >= keptMs)
      .toSorted((a, b) => b.ageMs - a.ageMs)
      .map(({ secret }) => secret)
      .values();
  }

  /** Undefined: Consul does not know the token any more. Rejects if either side has no verdict now. */
  async #compare(
    secret: string,
    acl: SourceAcl,
    resolve: (secret: string) => Resolution | Promise<Resolution>,
  ): Promise<Result | undefined> {
    const atMs = this.#monoMs();
    const consul = await this.#origin.verdicts(secret, acl);
    if (consul === null) {
      this.#access.forget(secret);
      return undefined;
    }
    const { accessorId, verdicts, isPartial } = consul;
    const own = await resolve(secret);
    if (own.kind === 'unavailable' && own.isLasting !== true) throw new Error(own.message);
    const isUnusedDefault = secret === '' && accessorId !== anonymousTokenId && !this.#hasTokenlessClients();
    const disagreements = verdicts
      .filter((each) => each.allowed !== (own.kind === 'caller' && allows(own.caller.permissions, each)))
      .map(({ allowed, ...question }) => ({
        ...question,
        accessorId,
        isTokenless: secret === '',
        isHarmless: isUnusedDefault && allowed,
        consulAllows: allowed,
        refusal: own.kind === 'caller' ? '' : own.message,
      }));
    return { atMs, accessorId, isPartial, disagreements: openingFirst(disagreements) };
  }
}

export function openingFirst<T extends Disagreement>(all: readonly T[]): T[] {
  const rank = ({ consulAllows, isHarmless }: T): number => Number(consulAllows) + Number(isHarmless);
  return all.toSorted((a, b) => rank(a) - rank(b)).slice(0, disagreementsMax);
}

function allows(permissions: Authorizer, { resource, name, access }: AclVerdict): boolean {
  if (access === 'list') return permissions.allowsKeyList(name);
  if (access === 'write-prefix') return permissions.allowsKeyTree(name);
  return resource === 'acl' || resource === 'keyring' || resource === 'operator'
    ? permissions.allowsPlain(resource, access)
    : permissions.allows(resource, name, access);
}
