import { err, ok, type Result } from '../../src/kernel/result.ts';
import { nestingMax, parseHclTree, type HclBody, type HclItem, type HclNode } from '../config/hcl.ts';
import { hasMoreValues, jsonValuesMax } from '../wire/json-size.ts';

// Consul reads policies with HCL 1, which also accepts a dialect of JSON. `JSON.parse` cannot replace it: it keeps only the
// last of two equal keys, and so could drop a `deny`.

export interface PolicySyntax {
  readonly body: HclBody;
  /** Text after the end of a JSON policy, which Consul never reads. */
  readonly unread: string;
}

/** Parses HCL or JSON into the same tree. */
export function parsePolicySyntax(text: string): Result<PolicySyntax, string> {
  if (!text.trimStart().startsWith('{')) {
    const parsed = parseHclTree(text);
    return parsed.ok ? ok({ body: parsed.value, unread: '' }) : parsed;
  }
  if (hasMoreValues(Buffer.from(text), jsonValuesMax)) return err(`more than ${jsonValuesMax} values`);
  try {
    return ok(new JsonParser(text).file());
  } catch (error) {
    if (error instanceof SyntaxError) return err(error.message);
    throw error;
  }
}

export function isBody(node: HclNode): node is HclBody {
  return typeof node === 'object' && 'items' in node;
}

/** Matches the next token of JSON. For a string, it matches only the opening quote. */
const jsonToken = /\s*("|[{}[\]:,]|true|false|null|-?\d+(?:\.\d*)?(?:[eE][+-]?\d+)?|$)/y;

/** Each level of nesting copies the labels of all items below it. A rule needs up to about ten. */
const labelsMax = 1_000_000;

/** As in Consul, a comma may precede `}`, and any other token than a comma after a value closes its object. */
class JsonParser {
  readonly #text: string;
  #at = 0;
  #depth = 0;
  /** Where the token that was read last starts. */
  #start = 0;
  #labels = 0;

  constructor(text: string) {
    this.#text = text;
  }

  file(): PolicySyntax {
    this.#next();
    const body = this.#object();
    return { body, unread: this.#text.slice(this.#start).trim().replace(/^\}/, '').trim() };
  }

  #object(): HclBody {
    const items: HclItem[] = [];
    do {
      const token = this.#next();
      if (token === '}' || token === '') break;
      if (!token.startsWith('"')) this.#fail('a name in double quotes');
      const key = { kind: 'string', text: unquote(token), at: this.#start } as const;
      if (this.#next() !== ':') this.#fail('a colon');
      const value = this.#value(this.#next());
      this.#flatten([key], value, items);
    } while (this.#next() === ',');
    return { items: items.slice() };
  }

  /** Turns `"key": [{"a": {…}}, {"b": {…}}]` into the items of `key "a" {…} key "b" {…}`, and adds them. */
  #flatten(keys: HclItem['keys'], value: HclNode, items: HclItem[]): void {
    this.#labels += keys.length;
    if (this.#labels > labelsMax) throw new SyntaxError(`more than ${labelsMax} labels`);
    if (
      typeof value === 'object' &&
      isBody(value) &&
      value.items.length > 0 &&
      value.items.every((each) => isBody(each.value))
    ) {
      for (const each of value.items) this.#flatten(keys.concat(each.keys), each.value, items);
    } else if (typeof value === 'object' && !isBody(value) && value.length > 0 && value.every(isBody)) {
      for (const each of value) this.#flatten(keys, each, items);
    } else items.push({ keys, isAssigned: false, value });
  }

  #value(token: string): HclNode {
    if (token === '{' || token === '[') {
      if (++this.#depth > nestingMax) throw new SyntaxError(`nested more than ${nestingMax} levels deep`);
      const node = token === '{' ? this.#object() : this.#list();
      this.#depth--;
      return node;
    }
    if (token.startsWith('"')) return unquote(token);
    if (token === 'null') return '';
    if (token === 'true' || token === 'false') return token === 'true';
    return /\d/.test(token) ? Number(token) : this.#fail('a value');
  }

  #list(): readonly HclNode[] {
    const values: HclNode[] = [];
    for (let token = this.#next(); token !== ']'; token = this.#next()) {
      if (token !== ',') values.push(this.#value(token));
    }
    return values;
  }

  /** Returns '' at the end of the text. */
  #next(): string {
    this.#start = this.#at;
    jsonToken.lastIndex = this.#at;
    const token = jsonToken.exec(this.#text)?.[1] ?? this.#fail('JSON');
    const from = jsonToken.lastIndex;
    this.#at = from;
    if (token !== '"') return token;
    for (let char = this.#text[this.#at++]; char !== '"'; char = this.#text[this.#at++]) {
      if (char === '\\') char = this.#text[this.#at++];
      if (char === undefined || char === '\n') this.#fail('JSON');
    }
    return this.#text.slice(from - 1, this.#at);
  }

  #fail(expected: string): never {
    throw new SyntaxError(`expected ${expected} after character ${this.#start}`);
  }
}

/** Consul accepts the escapes of HCL, such as `\x2f`, in JSON too. */
function unquote(token: string): string {
  if (!token.includes('\\') && !token.includes('${')) return token.slice(1, -1);
  const asHcl = parseHclTree(`text = ${token}`);
  const text = asHcl.ok && !token.includes('${') ? asHcl.value.items[0]?.value : undefined;
  return typeof text === 'string' ? text : (JSON.parse(token) as string);
}
