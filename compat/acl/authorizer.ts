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

/** A token's permissions. Every permission check uses this, for Consul's tokens and for the fleet's own. */
export interface Authorizer {
  /** A hash of the rules. Authorizers with equal fingerprints allow the same, so they may share responses. */
  readonly fingerprint: string;
  /** Checks access to one key, node, service, session (by its node), event, query, agent or identity. */
  allows(resource: NamedResource, name: string, access: Access): boolean;
  /** Checks access to every possible name. A response that may name any service, for example, requires this. */
  allowsEvery(resource: NamedResource, access: Access): boolean;
  allowsPlain(resource: PlainResource, access: 'read' | 'write'): boolean;
  /** `service` names the destination. `*` stands for every service: read needs one rule that allows it, write all. */
  allowsIntentions(service: string, access: 'read' | 'write'): boolean;
  /** Whether every possible key below the prefix may be written, as a recursive delete requires. */
  allowsKeyTree(prefix: string): boolean;
  /** Whether the prefix may be listed. The list is still filtered to the keys that may be read. */
  allowsKeyList(prefix: string): boolean;
}

export type DefaultPolicy = 'allow' | 'deny';

/** The authorizer that is used when ACLs are off. Unlike the policy `allow`, it also opens the ACLs themselves. */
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
 * Combines policies. Among rules for the same name `deny` wins, and otherwise the highest level. Access to a name is decided
 * by its exact rule, else by the rule with the longest matching prefix, else by the default policy. With `keyListPolicy`,
 * listing keys requires `list` on the prefix.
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
export interface PermissionsDescription {
  readonly named: readonly (readonly [NamedResource | 'intentions', ReturnType<RuleTree['listed']>])[];
  readonly plain: readonly (readonly [PlainResource, Level])[];
  readonly defaultPolicy: DefaultPolicy;
  readonly keyListPolicy: boolean;
}

/** Serializes an authorizer. Returns null for `allowsAll`. */
export function describePermissions(permissions: Authorizer): PermissionsDescription | null {
  if (permissions === allowsAll) return null;
  assert(permissions instanceof PolicyAuthorizer, 'all other permissions come from policies');
  return permissions.describe();
}

export function describedAuthorizer({
  named,
  plain,
  defaultPolicy,
  keyListPolicy,
}: PermissionsDescription): Authorizer {
  const trees = named.map(([resource, [exact, prefixes]]) => {
    const tree = new RuleTree();
    for (const [name, level] of exact) tree.add(name, false, level);
    for (const [name, level] of prefixes) tree.add(name, true, level);
    return [resource, tree] as const;
  });
  return new PolicyAuthorizer(new Map(trees), new Map(plain), defaultPolicy, keyListPolicy);
}

/** What the rules allow by themselves, without the default policy. */
export function explicitPermissions(permissions: Authorizer): Authorizer {
  const described = describePermissions(permissions);
  return described?.defaultPolicy === 'allow'
    ? describedAuthorizer({ ...described, defaultPolicy: 'deny' })
    : permissions;
}

/** Merges the rules that have the same resource and the same name or prefix. */
function mergedRules(all: readonly NamedRule[]): Iterable<NamedRule> {
  const merged = new Map<string, NamedRule>();
  for (const rule of all) {
    const id = `${rule.resource} ${rule.isPrefix} ${nameBytes(rule.name)}`;
    const existing = merged.get(id) ?? rule;
    const winner = prevailing(rule, existing);
    const intentions = strongest(rule.intentions, existing.intentions);
    merged.set(id, intentions === undefined ? winner : { ...winner, intentions });
  }
  return merged.values();
}

function prevailing(a: NamedRule, b: NamedRule): NamedRule {
  const [stronger, weaker] = strongest(a.level, b.level) === a.level ? [a, b] : [b, a];
  // If both rules have `yields`, Consul's result depends on their order, so only the weaker one is safe.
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

  describe(): PermissionsDescription {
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
    // Without a rule of their own these two follow `operator`, which covered them in older policies.
    if (resource === 'mesh' || resource === 'peering') return this.allowsPlain('operator', access);
    // Access to ACLs requires an explicit rule, even if the default policy is `allow`.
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
  /** The distinct lengths of the prefixes, longest first. */
  #lengths: readonly number[] = [];
  /** If all rules are ASCII, names need no conversion to bytes. */
  #isAscii = true;

  add(name: string, isPrefix: boolean, level: Level): void {
    this.#isAscii &&= isAscii(name);
    const bytes = this.#bytes(name);
    (isPrefix ? this.#prefixes : this.#exact).set(bytes, [name, level]);
    if (!isPrefix || this.#lengths.includes(bytes.length)) return;
    this.#lengths = [...this.#lengths, bytes.length].toSorted((a, b) => b - a);
  }

  /** Returns undefined if no rule matches the name. */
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

  /** The level of the rule for the empty prefix, which matches every name. */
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

/** Combines two levels for one name: `deny` wins, and otherwise the level that grants more. */
function strongest(a: Level | undefined, b: Level | undefined): Level | undefined {
  if (a === undefined || b === undefined) return a ?? b;
  if (a === 'deny' || b === 'deny') return 'deny';
  return levels.indexOf(a) >= levels.indexOf(b) ? a : b;
}

function sorted<T extends readonly [string, unknown]>(entries: readonly T[]): readonly T[] {
  return entries.toSorted(([a], [b]) => (a < b ? -1 : Number(a > b)));
}
