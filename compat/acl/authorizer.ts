import { createHash } from 'node:crypto';
import { assert } from '../../src/kernel/assert.ts';
import { isAscii, nameBytes } from './name-bytes.ts';
import {
  levels,
  type Level,
  type NamedResource,
  type NamedRule,
  type PlainResource,
  type Rules,
} from './rules.ts';

export type Access = 'read' | 'list' | 'write';

/** What a token may do. All that enforces rights asks this, whoever gave the token and wherever its policies are kept. */
export interface Authorizer {
  /** Authorizers with the same text allow the same: answers may be shared among them. */
  readonly fingerprint: string;
  /** A right on one key, node, service, session (by its node), event, query, agent or identity. */
  allows(resource: NamedResource, name: string, access: Access): boolean;
  /** Whether no name is excluded. A response that may name any service, for example, requires this. */
  allowsEvery(resource: NamedResource, access: Access): boolean;
  allowsPlain(resource: PlainResource, access: 'read' | 'write'): boolean;
  /** `service` names the destination. `*` stands for every service: read needs one rule that allows it, write all. */
  allowsIntentions(service: string, access: 'read' | 'write'): boolean;
  /** Whether everything below a prefix of keys may be written or deleted, whatever is there. */
  allowsKeyTree(prefix: string): boolean;
  /** Whether the keys below a prefix may be listed at all. The list then has those that may be read. */
  allowsKeyList(prefix: string): boolean;
}

export type DefaultPolicy = 'allow' | 'deny';

/** Where nothing is enforced. */
export const allowsAll: Authorizer = {
  fingerprint: '',
  allows: () => true,
  allowsEvery: () => true,
  allowsPlain: () => true,
  allowsIntentions: () => true,
  allowsKeyTree: () => true,
  allowsKeyList: () => true,
};

/**
 * The rights that several policies give together. Of rules for the same name `deny` wins, then the higher level. One rule
 * decides a name: the exact one, else that of the longest prefix, else the default policy. `keyListPolicy`: lists of keys take
 * the right `list` on their prefix.
 */
export function authorizerOf(
  policies: readonly Rules[],
  defaultPolicy: DefaultPolicy,
  keyListPolicy = false,
): Authorizer {
  const rules = new Map<NamedResource | 'intentions', RuleTree>();
  const tree = (resource: NamedResource | 'intentions'): RuleTree => {
    let found = rules.get(resource);
    if (found === undefined) rules.set(resource, (found = new RuleTree()));
    return found;
  };
  for (const rule of mergedRules(policies.flatMap(({ named }) => named))) {
    const { resource, name, isPrefix, level, yields, intentions } = rule;
    tree(resource).add(name, isPrefix, level);
    const implied = level === 'deny' || yields === true ? 'deny' : 'read';
    if (resource === 'service') tree('intentions').add(name, isPrefix, intentions ?? implied);
  }
  const plain = new Map<PlainResource, Level>();
  for (const [resource, level] of policies.flatMap((policy) => [...policy.plain])) {
    plain.set(resource, strongest(level, plain.get(resource)) ?? level);
  }
  return new PolicyAuthorizer(rules, plain, defaultPolicy, keyListPolicy);
}

/** An authorizer as JSON. */
export interface RightsDescription {
  readonly named: readonly (readonly [NamedResource | 'intentions', ReturnType<RuleTree['listed']>])[];
  readonly plain: readonly (readonly [PlainResource, Level])[];
  readonly defaultPolicy: DefaultPolicy;
  readonly keyListPolicy: boolean;
}

/** Null for `allowsAll`. */
export function describeRights(rights: Authorizer): RightsDescription | null {
  if (rights === allowsAll) return null;
  assert(rights instanceof PolicyAuthorizer, 'all other permissions come from policies');
  return rights.describe();
}

export function describedAuthorizer({
  named,
  plain,
  defaultPolicy,
  keyListPolicy,
}: RightsDescription): Authorizer {
  const trees = named.map(([resource, [exact, prefixes]]) => {
    const tree = new RuleTree();
    for (const [name, level] of exact) tree.add(name, false, level);
    for (const [name, level] of prefixes) tree.add(name, true, level);
    return [resource, tree] as const;
  });
  return new PolicyAuthorizer(new Map(trees), new Map(plain), defaultPolicy, keyListPolicy);
}

/** One rule for each name and each prefix of a resource. */
function mergedRules(all: readonly NamedRule[]): Iterable<NamedRule> {
  const merged = new Map<string, NamedRule>();
  for (const rule of all) {
    const id = `${rule.resource} ${rule.isPrefix} ${nameBytes(rule.name)}`;
    const held = merged.get(id) ?? rule;
    const winner = prevailing(rule, held);
    const intentions = strongest(rule.intentions, held.intentions);
    merged.set(id, intentions === undefined ? winner : { ...winner, intentions });
  }
  return merged.values();
}

function prevailing(a: NamedRule, b: NamedRule): NamedRule {
  const [stronger, weaker] = strongest(a.level, b.level) === a.level ? [a, b] : [b, a];
  // Of two rules that yield Consul takes the one that it meets first, so only the weaker one is safe.
  return stronger.yields === true ? weaker : stronger;
}

class PolicyAuthorizer implements Authorizer {
  readonly fingerprint: string;
  readonly #rules: ReadonlyMap<NamedResource | 'intentions', RuleTree>;
  readonly #plain: ReadonlyMap<PlainResource, Level>;
  readonly #default: Level;
  readonly #keyListPolicy: boolean;

  constructor(
    rules: ReadonlyMap<NamedResource | 'intentions', RuleTree>,
    plain: ReadonlyMap<PlainResource, Level>,
    defaultPolicy: DefaultPolicy,
    keyListPolicy: boolean,
  ) {
    this.#rules = rules;
    this.#keyListPolicy = keyListPolicy;
    this.#plain = plain;
    this.#default = defaultPolicy === 'allow' ? 'write' : 'deny';
    const { named, plain: listed } = this.describe();
    const text = JSON.stringify([defaultPolicy, keyListPolicy, named, listed]);
    this.fingerprint = createHash('sha256').update(text).digest('base64url');
  }

  describe(): RightsDescription {
    return {
      named: sorted([...this.#rules].map(([resource, tree]) => [resource, tree.listed()] as const)),
      plain: sorted([...this.#plain]),
      defaultPolicy: this.#default === 'write' ? 'allow' : 'deny',
      keyListPolicy: this.#keyListPolicy,
    };
  }

  allows(resource: NamedResource, name: string, access: Access): boolean {
    return covers(this.#rules.get(resource)?.levelFor(name) ?? this.#default, access);
  }

  allowsEvery(resource: NamedResource, access: Access): boolean {
    const tree = this.#rules.get(resource);
    const all = [...(tree?.levels() ?? []), tree?.levelForAll() ?? this.#default];
    return all.every((level) => covers(level, access));
  }

  allowsPlain(resource: PlainResource, access: 'read' | 'write'): boolean {
    const level = this.#plain.get(resource);
    if (level !== undefined) return covers(level, access);
    // A policy from before these two existed says what they may do by `operator`.
    if (resource === 'mesh' || resource === 'peering') return this.allowsPlain('operator', access);
    // Without a rule nobody sees or changes tokens, whatever the default policy is.
    return resource !== 'acl' && covers(this.#default, access);
  }

  allowsIntentions(service: string, access: 'read' | 'write'): boolean {
    const tree = this.#rules.get('intentions');
    if (service !== '*') return covers(tree?.levelFor(service) ?? this.#default, access);
    const all = [...(tree?.levels() ?? []), tree?.levelForAll() ?? this.#default];
    return access === 'read'
      ? all.some((level) => covers(level, 'read'))
      : all.every((level) => covers(level, 'write'));
  }

  allowsKeyTree(prefix: string): boolean {
    const tree = this.#rules.get('key');
    if (tree === undefined) return this.#default === 'write';
    return (tree.levelOfPrefix(prefix) ?? this.#default) === 'write' && tree.allBelowAre('write', prefix);
  }

  allowsKeyList(prefix: string): boolean {
    return !this.#keyListPolicy || this.allows('key', prefix, 'list');
  }
}

type Listed = readonly (readonly [name: string, level: Level])[];

/** The rules of one resource, by the bytes of their names. */
class RuleTree {
  readonly #exact = new Map<string, Listed[number]>();
  readonly #prefixes = new Map<string, Listed[number]>();
  /** Of the prefixes, each once, longest first. */
  #lengths: readonly number[] = [];
  /** While all rules are ASCII, a name matches as it is. */
  #isAscii = true;

  add(name: string, isPrefix: boolean, level: Level): void {
    this.#isAscii &&= isAscii(name);
    const bytes = this.#bytes(name);
    (isPrefix ? this.#prefixes : this.#exact).set(bytes, [name, level]);
    if (!isPrefix || this.#lengths.includes(bytes.length)) return;
    this.#lengths = [...this.#lengths, bytes.length].toSorted((a, b) => b - a);
  }

  /** Undefined: no rule is for this name. */
  levelFor(name: string): Level | undefined {
    return this.#exact.get(this.#bytes(name))?.[1] ?? this.levelOfPrefix(name);
  }

  levelOfPrefix(name: string): Level | undefined {
    const bytes = this.#bytes(name);
    for (const length of this.#lengths) {
      if (length > bytes.length) continue;
      const rule = this.#prefixes.get(bytes.slice(0, length));
      if (rule !== undefined) return rule[1];
    }
    return undefined;
  }

  /** Of the rule for the empty prefix. */
  levelForAll(): Level | undefined {
    return this.#prefixes.get('')?.[1];
  }

  levels(): readonly Level[] {
    return [...this.#exact.values(), ...this.#prefixes.values()].map(([, level]) => level);
  }

  allBelowAre(level: Level, prefix: string): boolean {
    const bytes = this.#bytes(prefix);
    return [this.#exact, this.#prefixes].every((rules) =>
      [...rules].every(([name, [, given]]) => given === level || !name.startsWith(bytes)),
    );
  }

  listed(): readonly [exact: Listed, prefixes: Listed] {
    return [sorted([...this.#exact.values()]), sorted([...this.#prefixes.values()])];
  }

  #bytes(name: string): string {
    return this.#isAscii ? name : nameBytes(name);
  }
}

export function covers(level: Level, access: Access): boolean {
  return levels.indexOf(level) >= levels.indexOf(access);
}

/** Of two rules for one name: `deny` before all, else the one that grants more. */
function strongest(a: Level | undefined, b: Level | undefined): Level | undefined {
  if (a === undefined || b === undefined) return a ?? b;
  if (a === 'deny' || b === 'deny') return 'deny';
  return levels.indexOf(a) >= levels.indexOf(b) ? a : b;
}

function sorted<T extends readonly [string, unknown]>(entries: readonly T[]): readonly T[] {
  return entries.toSorted(([a], [b]) => (a < b ? -1 : Number(a > b)));
}
