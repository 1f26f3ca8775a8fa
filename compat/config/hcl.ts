import { HclScanner, HclSyntaxError, type HclToken } from './hcl-tokens.ts';
import { err, ok, type Result } from '../../src/kernel/result.ts';
import { lineAndColumn } from '../../src/kernel/line-and-column.ts';

/**
 * The values of HCL version 1, the language of Consul's `.hcl` files. Parsers of HCL 2, the language of Terraform,
 * cannot read them: it forbids quoted attribute names, commas after attributes and blocks inside lists. Grammar:
 * https://github.com/hashicorp/hcl/tree/hcl1.
 *
 * As in HCL's own decoder, objects under a key become a list of all blocks with this key: `ports { http = 1 }` is
 * `{ports: [{http: 1}]}`, and `service "web" {}` is `{service: [{web: [{}]}]}`.
 */
export type HclValue = string | number | boolean | readonly HclValue[] | HclObject;
export type HclObject = { readonly [name: string]: HclValue };

/** All blocks with the same key, in order. Unlike a list in brackets, a single block may be used as an object. */
class HclBlocks extends Array<HclValue> {
  static override get [Symbol.species](): ArrayConstructor {
    return Array;
  }
}

export function isHclBlocks(value: readonly unknown[]): boolean {
  return value instanceof HclBlocks;
}

/** The syntax of a file: every item in order, repeated ones included. */
export type HclNode = string | number | boolean | readonly HclNode[] | HclBody;
export interface HclBody {
  readonly items: readonly HclItem[];
}
/** `name = value`, or `name "label" { … }`. */
export interface HclItem {
  readonly keys: readonly HclToken[];
  readonly isAssigned: boolean;
  readonly value: HclNode;
}

/** Parses a file. The error starts with line and column: `At 3:7: literal not terminated`. */
export function parseHcl(source: string): Result<HclObject, string> {
  const tree = parseHclTree(source);
  return tree.ok ? ok(objectOf(tree.value)) : tree;
}

/** As `parseHcl`, without merging items that have the same key. */
export function parseHclTree(source: string): Result<HclBody, string> {
  try {
    return ok(new Parser(source).file());
  } catch (error) {
    if (!(error instanceof HclSyntaxError)) throw error;
    return err(`At ${lineAndColumn(source, error.at)}: ${error.message}`);
  }
}

/** The parser is recursive. Configurations and policies nest a few levels. */
export const nestingMax = 100;

class Parser {
  readonly #scanner: HclScanner;
  #peeked: HclToken | undefined;
  #depth = 0;

  constructor(source: string) {
    this.#scanner = new HclScanner(source);
  }

  file(): HclBody {
    return this.#body('end');
  }

  /** Reads items up to and including the closing token. A comma may follow each item. */
  #body(until: 'end' | '}'): HclBody {
    const items: HclItem[] = [];
    for (;;) {
      const token = this.#next();
      // A list that has grown has room for 16 more items. Its copy has none.
      if (token.kind === until) return { items: items.slice() };
      if (token.kind === 'end') fail(token, 'object expected closing RBRACE got: EOF');
      items.push(this.#item(token));
      if (this.#peek().kind === ',') this.#next();
    }
  }

  #item(first: HclToken): HclItem {
    const keys = [this.#key(first)];
    for (;;) {
      const token = this.#next();
      if (token.kind === '=') {
        if (keys.length > 1) fail(token, 'nested object expected: LBRACE got: ASSIGN');
        return { keys, isAssigned: true, value: this.#value(this.#next()) };
      }
      if (token.kind === '{')
        return { keys: keys.slice(), isAssigned: false, value: this.#nested(token, () => this.#body('}')) };
      if (token.kind !== 'name' && token.kind !== 'string') {
        const names = keys.map(({ text }) => text).join(' ');
        fail(token, `key '${names}' expected start of object ('{') or assignment ('=')`);
      }
      if (keys.push(token) > nestingMax) fail(token, `more than ${nestingMax} labels`);
    }
  }

  #key(token: HclToken): HclToken {
    if (token.kind === 'name' || token.kind === 'string') return token;
    return fail(token, `expected: IDENT | STRING | ASSIGN | LBRACE got: ${describe(token)}`);
  }

  #value(token: HclToken): HclNode {
    switch (token.kind) {
      case 'string':
        return token.text;
      case 'number':
        return Number(token.text);
      case 'name':
        if (token.text === 'true' || token.text === 'false') return token.text === 'true';
        return fail(
          token,
          `Unknown token: ${describe(token)} ${token.text} (text must stand in double quotes)`,
        );
      case '{':
        return this.#nested(token, () => this.#body('}'));
      case '[':
        return this.#nested(token, () => this.#list());
      default:
        return fail(token, `Unknown token: ${describe(token)}`);
    }
  }

  #nested<T>(opening: HclToken, read: () => T): T {
    if (++this.#depth > nestingMax) fail(opening, `nested more than ${nestingMax} levels deep`);
    const node = read();
    this.#depth--;
    return node;
  }

  #list(): readonly HclNode[] {
    const items: HclNode[] = [];
    for (;;) {
      const token = this.#next();
      if (token.kind === ']') return items;
      if (token.kind === ',') continue; // HCL 1 takes any number of them.
      if (token.kind === 'end') fail(token, `unexpected token while parsing list: ${describe(token)}`);
      items.push(this.#value(token));
      const after = this.#next();
      if (after.kind === ']') return items;
      if (after.kind !== ',') {
        fail(after, `error parsing list, expected comma or list end, got: ${describe(after)}`);
      }
    }
  }

  #peek(): HclToken {
    return (this.#peeked ??= this.#scanner.next());
  }

  #next(): HclToken {
    const token = this.#peek();
    this.#peeked = undefined;
    return token;
  }
}

function objectOf({ items }: HclBody): HclObject {
  const result: Record<string, HclValue> = {};
  for (const { keys, value } of items)
    put(
      result,
      keys.map(({ text }) => text),
      valueOf(value),
    );
  return result;
}

function valueOf(node: HclNode): HclValue {
  if (typeof node === 'string') return node.toWellFormed();
  if (typeof node !== 'object') return node;
  return 'items' in node ? objectOf(node) : node.map(valueOf);
}

function put(into: Record<string, HclValue>, names: readonly string[], value: HclValue): void {
  const [name = '', ...labels] = names;
  let wrapped = value;
  for (const label of labels.toReversed()) wrapped = own({}, label, blocks(wrapped));
  if (typeof wrapped !== 'object' || Array.isArray(wrapped)) {
    own(into, name, wrapped);
    return;
  }
  const present = Object.hasOwn(into, name) ? into[name] : undefined;
  if (present instanceof HclBlocks) present.push(wrapped);
  else own(into, name, blocks(wrapped));
}

/** Sets a property, also one named `__proto__`, without changing the prototype. */
function own(into: Record<string, HclValue>, name: string, value: HclValue): Record<string, HclValue> {
  Object.defineProperty(into, name, { value, enumerable: true, configurable: true, writable: true });
  return into;
}

function blocks(value: HclValue): HclBlocks {
  const list = new HclBlocks();
  list.push(value);
  return list;
}

function describe(token: HclToken): string {
  const names: Partial<Record<HclToken['kind'], string>> = {
    end: 'EOF',
    name: 'IDENT',
    string: 'STRING',
    number: 'NUMBER',
    '{': 'LBRACE',
    '}': 'RBRACE',
    '[': 'LBRACK',
    ']': 'RBRACK',
    '=': 'ASSIGN',
    ',': 'COMMA',
  };
  return names[token.kind] ?? token.kind;
}

function fail(token: HclToken, message: string): never {
  throw new HclSyntaxError(token.at, message);
}
