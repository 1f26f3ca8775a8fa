import { err, ok, type Result } from '../../src/kernel/result.ts';
import type { HclBody, HclItem, HclNode } from '../config/hcl.ts';
import { isBody, parsePolicySyntax } from './policy-syntax.ts';
import { lineAndColumn } from '../../src/kernel/line-and-column.ts';

/** What a rule grants. Each level has all that the ones before it have; `list` exists for keys only. */
export const levels = ['deny', 'read', 'list', 'write'] as const;
export type Level = (typeof levels)[number];

/** Rules for these name what they are for: `key "a" {…}`, `key_prefix "a/" {…}`. */
export const namedResources = [
  'agent',
  'event',
  'identity',
  'key',
  'node',
  'query',
  'service',
  'session',
] as const;
export type NamedResource = (typeof namedResources)[number];

/** Rules for these are one word: `operator = "read"`. */
export const plainResources = ['acl', 'keyring', 'mesh', 'operator', 'peering'] as const;
export type PlainResource = (typeof plainResources)[number];

export interface NamedRule {
  readonly resource: NamedResource;
  readonly name: string;
  /** Set for `…_prefix`: the rule is for all names that begin with `name`. */
  readonly isPrefix: boolean;
  readonly level: Level;
  /** The level is not written in lower case. As in Consul, every other rule for the same name then takes precedence. */
  readonly yields?: boolean;
  /** For a service: permissions on its intentions, where the rule says more than what `level` implies. */
  readonly intentions?: Level;
}

/** The rules of one policy. */
export interface Rules {
  readonly named: readonly NamedRule[];
  readonly plain: ReadonlyMap<PlainResource, Level>;
}

/** What the text of a policy means. */
export interface PolicyReading {
  /** Where Consul would refuse the text, this is its strictest reading. */
  readonly rules: Rules;
  /** Why Consul refuses to store the text, in Consul's words where clients know them. */
  readonly refusals: readonly string[];
  /** What Consul accepts although it is unlikely to mean what its author intended. */
  readonly remarks: readonly string[];
}

/** Reads HCL or JSON as Consul does. The error is that of a text of which no rule can be read. */
export function readPolicy(text: string): Result<PolicyReading, string> {
  const syntax = parsePolicySyntax(text);
  if (!syntax.ok) return err(unparsable(syntax.error));
  const { body, unread } = syntax.value;
  const reader = new Reader(text, body);
  if (unread !== '')
    reader.remarks.push(`the text from ${JSON.stringify(unread.slice(0, 30))} on is ignored`);
  return ok({ rules: reader.rules(), refusals: reader.refusals, remarks: reader.remarks });
}

/** Room for about 70,000 rules. */
const policyLengthMax = 4 * 1024 * 1024;

/** Undefined: the text is short enough to be parsed. */
export function lengthProblem(text: string): string | undefined {
  return text.length > policyLengthMax ? 'the text is longer than 4 MiB' : undefined;
}

/** The rules of a policy that is being written. The error is why Consul would refuse it. */
export function parseRules(text: string): Result<Rules, string> {
  const tooLong = lengthProblem(text);
  if (tooLong !== undefined) return err(unparsable(tooLong));
  const read = readPolicy(text);
  if (!read.ok) return read;
  const [refusal] = read.value.refusals;
  return refusal === undefined ? ok(read.value.rules) : err(refusal);
}

/** The status for an error of `parseRules`: 500 as in Consul, or 400 where the text exceeds a limit that Consul does not have. */
export function statusOfRefusal(error: string): 400 | 500 {
  return /(more than \d+ (levels deep|labels|tokens|values)|longer than 4 MiB)$/.test(error) ? 400 : 500;
}

/** What an operator should know of a stored policy. */
export interface PolicyWarning {
  /** One line that names the policy. */
  readonly text: string;
  /** Consul would refuse to store it. */
  readonly isInvalid: boolean;
}

/** Undefined: the policy means what it says. */
export function policyWarning({
  name,
  rules,
}: {
  readonly name: string;
  readonly rules: string;
}): PolicyWarning | undefined {
  const policy = `policy ${JSON.stringify(name)}`;
  const invalid = (what: string, why: string): PolicyWarning => ({
    text: `${policy} ${what} (${why}). Correct its rules`,
    isInvalid: true,
  });
  const read = readPolicy(rules);
  if (!read.ok) return invalid('cannot be read, so requests with its tokens fail', read.error);
  const { refusals, remarks } = read.value;
  const problems = [...new Set([...refusals, ...remarks])].join('; ');
  if (refusals.length > 0) return invalid('is invalid and takes its strictest reading', problems);
  return problems === ''
    ? undefined
    : { text: `${policy} may not mean what it says: ${problems}`, isInvalid: false };
}

class Reader {
  readonly refusals: string[];
  readonly remarks: string[] = [];
  readonly #body: HclBody;
  /** Consul refuses the text for an attribute that is set twice. Every repeated value then counts. */
  readonly #hasRepeats: boolean;

  constructor(text: string, body: HclBody) {
    this.#body = body;
    this.refusals = [];
    addRepeatedAttributes(text, body, this.refusals);
    this.#hasRepeats = this.refusals.length > 0;
  }

  rules(): Rules {
    const { items } = this.#body;
    const named = items.flatMap((item) => this.#namedRules(item));
    const plain = new Map<PlainResource, Level>();
    for (const resource of plainResources) {
      const given = this.#text(items, resource);
      if (given === '') continue;
      const level = this.#level(given, false, () => `Invalid ${resource} policy: ${JSON.stringify(given)}`);
      if (level === 'deny' || level === given) plain.set(resource, level);
      else this.remarks.push(`${resource} = "${given}" is ignored, because the level is not in lower case`);
    }
    return { named, plain };
  }

  #namedRules(item: HclItem): readonly NamedRule[] {
    const block = wordOf(item);
    const isPrefix = block.endsWith('_prefix');
    const word = isPrefix ? block.slice(0, -'_prefix'.length) : block;
    const resource = namedResources.find((each) => each === word);
    if (resource === undefined) {
      if (!plainResources.some((each) => each === block)) this.#ignored(item);
      return [];
    }
    const labelled = labelledItems(item);
    if (labelled === undefined) {
      this.refusals.push(unparsable(`${block} needs a name and a block`));
      return [{ resource, name: '', isPrefix: true, level: 'deny' }];
    }
    return labelled.map((each) => this.#namedRule(resource, isPrefix, each));
  }

  #namedRule(resource: NamedResource, isPrefix: boolean, item: HclItem): NamedRule {
    const name = item.keys[0]?.text ?? '';
    const block = `${resource}${isPrefix ? '_prefix' : ''}`;
    const fields = fieldsOf(item);
    const known = resource === 'service' ? ['policy', 'intentions'] : ['policy'];
    for (const field of fields) if (!known.includes(wordOf(field))) this.#ignored(field);
    const invalid = (what: string, given: string): string =>
      `Invalid ${block} ${what}: ${JSON.stringify(given)} for ${JSON.stringify(name)}`;

    const given = this.#text(fields, 'policy');
    const level = this.#level(given, resource === 'key', () => invalid('policy', given));
    if (given !== level && given.toLowerCase() === level) {
      this.remarks.push(
        `${block} "${name}" has "${given}", which Consul overrides by any rule for that name in lower case`,
      );
    }
    const rule = { resource, name, isPrefix, level, yields: level !== 'deny' && given !== level };

    const more = resource === 'service' ? this.#text(fields, 'intentions') : '';
    if (more === '') return rule;
    const intentions = this.#level(more, false, () => invalid('intentions policy', more));
    return intentions === 'deny' || intentions === more ? { ...rule, intentions } : rule;
  }

  /** The value of a field; '' if it has none. If it has several values, the last counts, or the strictest in a refused text. */
  #text(items: readonly HclItem[], field: string): string {
    const values = items
      .filter((item) => wordOf(item) === field)
      .map(({ keys, value }) => {
        if (keys.length === 1 && typeof value === 'string') return value;
        this.refusals.push(unparsable(`${field} must be a string`));
        return 'deny';
      });
    if (this.#hasRepeats) return values.filter(Boolean).toSorted((a, b) => rank(a) - rank(b))[0] ?? '';
    if (values.some((value) => value !== values[0]))
      this.remarks.push(`${field} is set more than once, and only the last value counts`);
    return values.at(-1) ?? '';
  }

  /** An invalid level denies. */
  #level(given: string, mayList: boolean, refusal: () => string): Level {
    const level = levels[rank(given)];
    if (level !== undefined && (mayList || level !== 'list')) return level;
    this.refusals.push(refusal());
    return 'deny';
  }

  #ignored({ keys }: HclItem): void {
    this.remarks.push(`${JSON.stringify(keys[0]?.text)} is unknown and has no effect`);
  }
}

/** -1 for what is no level. */
function rank(given: string): number {
  return levels.indexOf(given.toLowerCase() as Level);
}

/** The first key of an item. Go compares it without case, and takes the long s for an s. */
function wordOf({ keys }: HclItem): string {
  const word = (keys[0]?.text ?? '').toLowerCase();
  // No known word is longer.
  return word.length <= 20 && word.includes('\u017F') ? word.replaceAll('\u017F', 's') : word;
}

/** The rules of `key "a" {…}` or `key { "a" {…} }`, each with its name as the first key. Undefined for other forms. */
function labelledItems(item: HclItem): readonly HclItem[] | undefined {
  const { keys, value } = item;
  if (keys.length > 1) return [{ ...item, keys: keys.slice(1) }];
  if (isBody(value)) return value.items;
  return Array.isArray(value) && value.length === 0 ? [] : undefined;
}

/** The fields of one rule. As in HCL's decoder, a second label is a field, and so is an item that has no block. */
function fieldsOf(item: HclItem): readonly HclItem[] {
  const { keys, value } = item;
  if (keys.length === 2) return [{ ...item, keys: keys.slice(1) }];
  return isBody(value) ? value.items : [item];
}

/** Finding the line of a repeated attribute reads the whole text. */
const repeatsMax = 3;

/** Adds Consul's refusal for the first few `name = …` that repeat one in their block, letter for letter. */
function addRepeatedAttributes(text: string, node: HclNode, refusals: string[]): void {
  if (typeof node !== 'object') return;
  if (!isBody(node)) {
    for (const each of node) addRepeatedAttributes(text, each, refusals);
    return;
  }
  const seen = node.items.length > 1 ? new Set<string>() : undefined;
  for (const { keys, isAssigned, value } of node.items) {
    addRepeatedAttributes(text, value, refusals);
    if (refusals.length >= repeatsMax) return;
    const [key] = keys;
    if (!isAssigned || key === undefined || seen === undefined) continue;
    const spelling = key.kind === 'string' ? JSON.stringify(key.text) : key.text;
    if (seen.has(spelling)) {
      const argument = `The argument ${JSON.stringify(spelling)} at ${lineAndColumn(text, key.at)}`;
      refusals.push(unparsable(`${argument} was already set. Each argument can only be defined once`));
    }
    seen.add(spelling);
  }
}

function unparsable(why: string): string {
  return `Failed to parse ACL rules: ${why}`;
}
