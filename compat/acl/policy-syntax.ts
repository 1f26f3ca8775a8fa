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

const jsonToken =
  /\s*("[^"\\\n]*(?:\\.[^"\\\n]*)*"|[{}[\]:,]|true|false|null|-?\d+(?:\.\d*)?(?:[eE][+-]?\d+)?|$)/y;

/** As in Consul, a comma may precede `}`, and any other token than a comma after a value closes its object. */
class JsonParser {
  readonly #text: string;
  #at = 0;
  #depth = 0;
  /** Where the token that was read last starts. */
  #start = 0;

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
      for (const item of flattened({ keys: [key], isAssigned: false, value })) items.push(item);
    } while (this.#next() === ',');
    return { items };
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
    this.#at = jsonToken.lastIndex;
    return token;
  }

  #fail(expected: string): never {
    throw new SyntaxError(`expected ${expected} after character ${this.#start}`);
  }
}

/** Turns `"key": [{"a": {…}}, {"b": {…}}]` into the items of `key "a" {…} key "b" {…}`. */
function flattened(item: HclItem): readonly HclItem[] {
  const { keys, value } = item;
  if (typeof value !== 'object') return [item];
  const inner = isBody(value) ? value.items : value.map((each) => ({ keys: [], value: each }));
  if (inner.length === 0 || !inner.every((each) => isBody(each.value))) return [item];
  return inner.flatMap((each) => flattened({ ...item, keys: [...keys, ...each.keys], value: each.value }));
}

/** Consul accepts the escapes of HCL, such as `\x2f`, in JSON too. */
function unquote(token: string): string {
  const asHcl = parseHclTree(`text = ${token}`);
  const text = asHcl.ok && !token.includes('${') ? asHcl.value.items[0]?.value : undefined;
  return typeof text === 'string' ? text : (JSON.parse(token) as string);
}
