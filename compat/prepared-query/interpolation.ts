import { err, ok, type Result } from '../../src/kernel/result.ts';
import { parseGoInteger } from '../filter/go-literal.ts';
import { parseGoBool } from '../wire/go-numbers.ts';
import { lineAndColumn } from '../../src/kernel/line-and-column.ts';

// The language in the texts of a template: `${name.suffix}`, `${match(1)}`, `${match(2) == "" ? "a" : match(2)}`. It is
// HashiCorp's interpolation language (HIL), with the types, operators and conversions of that one.

/** What the expressions in a text can use. */
export interface Scope {
  readonly variables: Readonly<Record<string, string>>;
  /** The function `match`. */
  match(group: number): string;
}

export interface Interpolated {
  /** The text with the values of its expressions. The error is a sentence for the operator. */
  evaluate(scope: Scope, budget?: InsertBudget): Result<string, string>;
}

/** How many more characters the variables and `match` may return. A short text can repeat a long name very often. */
export interface InsertBudget {
  characters: number;
}

export function newInsertBudget(): InsertBudget {
  return { characters: 1024 * 1024 };
}

/** Real texts have about a hundred characters. */
export const interpolatedLengthMax = 512 * 1024;

type Value = string | number | boolean | Float;
type Evaluation = Scope & { readonly budget: InsertBudget };
type Expression = (scope: Evaluation) => Value;

/** A number with a fraction: a plain number is an integer. */
class Float {
  readonly value: number;

  constructor(value: number) {
    this.value = value;
  }
}

/** Ends the parsing or the evaluation of one text. */
class InterpolationError extends Error {}

/** Parses a text with expressions. The error names the position as line and column. */
export function parseInterpolated(text: string): Result<Interpolated, string> {
  if (text.length > interpolatedLengthMax)
    return err(`the text has more than ${interpolatedLengthMax} characters`);
  const expression = caught(() => new Parser(text).text(false));
  if (!expression.ok) return expression;
  return ok({
    evaluate: (scope, budget = newInsertBudget()) =>
      caught(() => toText(expression.value({ ...scope, budget }))),
  });
}

function caught<T>(work: () => T): Result<T, string> {
  try {
    return ok(work());
  } catch (error) {
    if (error instanceof InterpolationError) return err(error.message);
    throw error;
  }
}

/** Binary operators, those that bind weakest first. */
const operators: readonly (readonly string[])[] = [
  ['||'],
  ['&&'],
  ['==', '!='],
  ['<=', '>=', '<', '>'],
  ['+', '-'],
  ['*', '/', '%'],
];

const levels = new Map(operators.flatMap((symbols, level) => symbols.map((symbol) => [symbol, level])));

/** Deepest nesting of parentheses and operators: parsing is recursive. The value is an estimate. */
const depthMax = 100;

const plainText = /[^$]+/y;
const plainQuoted = /[^$"\\]+/y;
const numberForm = /\d+(\.\d+)?([eE][+-]?\d+)?/y;
const nameForm = /[\p{L}_][\p{L}\p{N}_.*-]*/uy;

/** Each number, variable, call, string and sign is a function in memory. */
const termsMax = 50_000;

class Parser {
  readonly #text: string;
  #at = 0;
  #depth = 0;
  #terms = 0;

  constructor(text: string) {
    this.#text = text;
  }

  /** Literal text with expressions in it, up to the end or, `quoted`, up to the closing quote. */
  text(quoted: boolean): Expression {
    const parts: (string | Expression)[] = [];
    let literal = '';
    for (;;) {
      literal += this.#read(quoted ? plainQuoted : plainText) ?? '';
      const char = this.#text[this.#at];
      if (char === undefined) {
        if (quoted) this.#fail('the string does not end');
        break;
      }
      this.#at += 1;
      if (quoted && char === '"') break;
      const next = this.#text[this.#at];
      if (char === '$' && next === '{') {
        this.#at += 1;
        parts.push(literal, this.#expression());
        literal = '';
        this.#expect('}');
      } else if (char === '$' && next === '$') {
        this.#at += 1;
        literal += '$';
      } else if (quoted && char === '\\') {
        literal += this.#escaped(next);
      } else {
        literal += char;
      }
    }
    if (parts.length === 0) return () => literal;
    parts.push(literal);
    return (scope) => parts.map((part) => (typeof part === 'string' ? part : toText(part(scope)))).join('');
  }

  #escaped(char: string | undefined): string {
    const meant = char === 'n' ? '\n' : char;
    if (meant === undefined || !'\n"\\'.includes(meant)) this.#fail('invalid backslash escape sequence');
    this.#at += 1;
    return meant;
  }

  #expression(): Expression {
    if (this.#depth >= depthMax) this.#fail('the expression is nested too deeply');
    this.#depth += 1;
    const condition = this.#binary(0);
    let whole = condition;
    if (this.#take('?')) {
      const yes = this.#expression();
      this.#expect(':');
      const no = this.#expression();
      whole = (scope) => (toBool(condition(scope)) ? yes(scope) : no(scope));
    }
    this.#depth -= 1;
    return whole;
  }

  #binary(level: number): Expression {
    let left = this.#term();
    for (let next = this.#levelOfNext(); next >= level; next = this.#levelOfNext())
      left = this.#chain(left, next);
    return left;
  }

  /** Reads the operators of one level that follow `first`. They are applied in a loop, since there may be thousands. */
  #chain(first: Expression, level: number): Expression {
    const symbols: string[] = [];
    const operands: Expression[] = [];
    while (this.#levelOfNext() === level) {
      symbols.push(operators[level]?.find((each) => this.#take(each)) ?? '');
      operands.push(this.#binary(level + 1));
    }
    return (scope) =>
      operands.reduce((left, operand, at) => applied(symbols[at] ?? '', left, operand(scope)), first(scope));
  }

  /** -1 if no operator comes next. */
  #levelOfNext(): number {
    this.#space();
    const [text, at] = [this.#text, this.#at];
    return levels.get(text.slice(at, at + 2)) ?? levels.get(text.charAt(at)) ?? -1;
  }

  #term(): Expression {
    if (++this.#terms > termsMax) throw new InterpolationError(`the text has more than ${termsMax} terms`);
    if (this.#take('(')) {
      const inner = this.#expression();
      this.#expect(')');
      return inner;
    }
    if (this.#take('"')) return this.text(true);
    for (const [sign, change] of signs) {
      if (!this.#take(sign)) continue;
      if (this.#depth >= depthMax) this.#fail('the expression is nested too deeply');
      this.#depth += 1;
      const operand = this.#term();
      this.#depth -= 1;
      return (scope) => change(operand(scope));
    }
    const number = this.#match(numberForm);
    if (number !== undefined) {
      const value = /^\d+$/.test(number) ? Number(number) : new Float(Number(number));
      return () => value;
    }
    const position = [this.#text, this.#at] as const;
    const name = this.#match(nameForm);
    if (name === undefined) this.#fail('expected an expression');
    if (name === 'true' || name === 'false') return () => name === 'true';
    return this.#take('(') ? this.#call(name, position) : variable(name, position);
  }

  #call(name: string, position: Position): Expression {
    const given: Expression[] = [];
    while (!this.#take(')')) {
      if (given.length > 0) this.#expect(',');
      given.push(this.#expression());
    }
    return (scope) => {
      if (name !== 'match')
        throw new InterpolationError(`${lineAndColumn(...position)}: unknown function called: ${name}`);
      const [group] = given;
      if (group === undefined || given.length > 1) {
        throw new InterpolationError(
          `${lineAndColumn(...position)}: match: expected 1 arguments, got ${given.length}`,
        );
      }
      return charged(scope, scope.match(toInt(group(scope))));
    };
  }

  /** Skips space, and this text if it comes next. */
  #take(symbol: string): boolean {
    this.#space();
    if (!this.#text.startsWith(symbol, this.#at)) return false;
    this.#at += symbol.length;
    return true;
  }

  #match(pattern: RegExp): string | undefined {
    this.#space();
    return this.#read(pattern);
  }

  #read(pattern: RegExp): string | undefined {
    pattern.lastIndex = this.#at;
    if (!pattern.test(this.#text)) return undefined;
    const found = this.#text.slice(this.#at, pattern.lastIndex);
    this.#at = pattern.lastIndex;
    return found;
  }

  #expect(symbol: string): void {
    if (!this.#take(symbol)) this.#fail(`expected "${symbol}"`);
  }

  #space(): void {
    while (isSpace(this.#text.charCodeAt(this.#at))) this.#at += 1;
  }

  #fail(what: string): never {
    this.#space();
    const position = lineAndColumn(this.#text, this.#at);
    const next = this.#text.codePointAt(this.#at);
    const found = next === undefined ? 'the end' : JSON.stringify(String.fromCodePoint(next));
    throw new InterpolationError(`parse error at ${position}: ${what} but found ${found}`);
  }
}

const signs: readonly (readonly [string, (value: Value) => Value])[] = [
  ['-', (value) => applied('-', 0, value)],
  ['!', (value) => !toBool(value)],
];

function isSpace(code: number): boolean {
  return code === 0x20 || code === 0x09 || code === 0x0d || code === 0x0a;
}

/** A text and an offset. Line and column are worked out only for an error, because that reads all before the offset. */
type Position = readonly [text: string, at: number];

function charged({ budget }: Evaluation, text: string): string {
  budget.characters -= text.length;
  if (budget.characters < 0) throw new InterpolationError('the variables insert more than 1 MiB');
  return text;
}

function variable(name: string, position: Position): Expression {
  return (scope) => {
    const { variables } = scope;
    const value = Object.hasOwn(variables, name) ? variables[name] : undefined;
    if (value === undefined)
      throw new InterpolationError(`${lineAndColumn(...position)}: unknown variable accessed: ${name}`);
    return charged(scope, value);
  };
}

function applied(symbol: string, a: Value, b: Value): Value {
  switch (symbol) {
    case '||':
      return toBool(a) || toBool(b);
    case '&&':
      return toBool(a) && toBool(b);
    case '==':
      return isEqual(a, b);
    case '!=':
      return !isEqual(a, b);
    default: {
      const isFloat = a instanceof Float || b instanceof Float;
      const [left, right] = isFloat ? [toFloat(a), toFloat(b)] : [toInt(a), toInt(b)];
      const result = calculated(symbol, left, right, isFloat);
      return typeof result === 'number' && isFloat ? new Float(result) : result;
    }
  }
}

function calculated(symbol: string, a: number, b: number, isFloat: boolean): number | boolean {
  if ((symbol === '/' || symbol === '%') && b === 0 && !isFloat)
    throw new InterpolationError('divide by zero');
  switch (symbol) {
    case '<':
      return a < b;
    case '<=':
      return a <= b;
    case '>':
      return a > b;
    case '>=':
      return a >= b;
    case '+':
      return a + b;
    case '-':
      return a - b;
    case '*':
      return a * b;
    case '/':
      return isFloat ? a / b : Math.trunc(a / b);
    default:
      if (isFloat) throw new InterpolationError('modulo cannot be used with floats');
      return a % b;
  }
}

/** The first value decides the type in which both are compared. */
function isEqual(a: Value, b: Value): boolean {
  if (typeof a === 'string') return a === toText(b);
  if (typeof a === 'boolean') return a === toBool(b);
  return a instanceof Float ? a.value === toFloat(b) : a === toInt(b);
}

function toText(value: Value): string {
  return String(value instanceof Float ? value.value : value);
}

function toBool(value: Value): boolean {
  const truth = typeof value === 'string' ? parseGoBool(value) : value;
  if (typeof truth === 'boolean') return truth;
  throw new InterpolationError(`${JSON.stringify(toText(value))} is neither true nor false`);
}

const intMax = 2n ** 63n - 1n;

function toInt(value: Value): number {
  if (typeof value === 'number') return value;
  if (value instanceof Float) return Math.trunc(value.value);
  if (typeof value === 'boolean') throw new InterpolationError(`expected a number, got ${value}`);
  const parsed = parseGoInteger(value, -intMax - 1n, intMax);
  if (!parsed.ok) throw new InterpolationError(parsed.error);
  return Number(parsed.value);
}

function toFloat(value: Value): number {
  if (value instanceof Float) return value.value;
  if (typeof value !== 'string') return toInt(value);
  const number = value.trim() === value && value !== '' ? Number(value) : NaN;
  if (Number.isNaN(number)) throw new InterpolationError(`${JSON.stringify(value)} is no number`);
  return number;
}
