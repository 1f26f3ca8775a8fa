import { parseTemplate, TemplateError, type Node, type Pipeline, type Template, type Term } from './parse.ts';

// Runs a template of Go's text/template, with its built-in functions except those for HTML, JavaScript and URLs.

/** An object with fields, and with methods, which take arguments. */
export interface Struct {
  /** Undefined: it cannot be printed. */
  readonly text: string | undefined;
  field(name: string, args: readonly Value[]): Value | undefined;
}

export type Value = string | number | boolean | Struct | readonly Value[];

export type Functions = Readonly<Record<string, (...args: readonly Value[]) => Value>>;

/** The text that the template makes, with `data` as its dot. @throws TemplateError */
export function runTemplate(text: string, data: Value, own: Functions): string {
  const functions = { ...builtIn, ...own };
  const template = parseTemplate(text, (name) => Object.hasOwn(functions, name));
  const run = new Run(template, functions);
  run.call(template.nodes, data);
  return run.output;
}

/** The variables that are visible, the innermost last. The dot is one of them. */
type Scope = { readonly name: string; value: Value }[];

type Jump = 'break' | 'continue' | undefined;

/** Templates may call each other, and so themselves. */
const callsMax = 1000;

class Run {
  output = '';
  readonly #template: Template;
  readonly #functions: Functions;
  #calls = 0;

  constructor(template: Template, functions: Functions) {
    this.#template = template;
    this.#functions = functions;
  }

  call(nodes: readonly Node[], value: Value): void {
    if (++this.#calls > callsMax) throw new TemplateError(`more than ${callsMax} calls of templates`);
    const jump = this.#nodes(
      nodes,
      ['$', '.'].map((name) => ({ name, value })),
    );
    if (jump !== undefined) throw new TemplateError(`{{${jump}}} outside {{range}}`);
  }

  #nodes(nodes: readonly Node[], scope: Scope): Jump {
    for (const node of nodes) {
      const jump = this.#node(node, scope);
      if (jump !== undefined) return jump;
    }
    return undefined;
  }

  #node(node: Node, scope: Scope): Jump {
    switch (node.kind) {
      case 'text':
        this.output += node.text;
        return undefined;
      case 'print': {
        const value = this.#pipeline(node.pipeline, scope);
        if (node.pipeline.variables.length === 0) this.output += textOf(value);
        return undefined;
      }
      case 'template': {
        const nodes = this.#template.named.get(node.name);
        if (nodes === undefined) throw new TemplateError(`template ${JSON.stringify(node.name)} not defined`);
        this.call(nodes, node.pipeline === undefined ? '' : this.#pipeline(node.pipeline, scope));
        return undefined;
      }
      case 'break':
      case 'continue':
        return node.kind;
      case 'if':
      case 'with':
      case 'range': {
        const inner = [...scope];
        const value = this.#pipeline(node.pipeline, inner);
        if (!isTrue(value)) return this.#nodes(node.otherwise, inner);
        if (node.kind === 'if') return this.#nodes(node.body, inner);
        if (node.kind === 'with') return this.#nodes(node.body, [...inner, { name: '.', value }]);
        const [element = '.', index] = node.pipeline.variables.toReversed();
        for (const [i, each] of listOf(value).entries()) {
          const bound = [
            { name: '.', value: each },
            { name: element, value: each },
            ...(index === undefined ? [] : [{ name: index, value: i }]),
          ];
          if (this.#nodes(node.body, [...inner, ...bound]) === 'break') break;
        }
        return undefined;
      }
    }
  }

  /** The result of each command is the last argument of the next. */
  #pipeline({ variables, isAssignment, commands }: Pipeline, scope: Scope): Value {
    let piped: readonly Value[] = [];
    for (const [first, ...terms] of commands) {
      if (first !== undefined) piped = [this.#command(first, terms, piped, scope)];
    }
    const [value = ''] = piped;
    for (const name of variables) {
      if (isAssignment) variable(scope, name).value = value;
      else scope.push({ name, value });
    }
    return value;
  }

  #command(term: Term, terms: readonly Term[], piped: readonly Value[], scope: Scope): Value {
    const args: Value[] = [];
    const name = term.kind === 'function' ? term.name : '';
    for (const each of terms) {
      const value = this.#command(each, [], [], scope);
      // These two evaluate no more arguments than they need.
      if ((name === 'and' || name === 'or') && isTrue(value) === (name === 'or')) return value;
      args.push(value);
    }
    args.push(...piped);
    if (term.kind === 'function') return this.#function(name, args);
    const fields = term.kind === 'literal' ? [] : term.fields;
    if (fields.length === 0 && args.length > 0)
      throw new TemplateError("can't give argument to non-function");
    if (term.kind === 'literal') return term.value;
    let value =
      term.kind === 'group' ? this.#pipeline(term.pipeline, scope) : variable(scope, term.name).value;
    for (const [i, field] of fields.entries()) {
      const found: Value | undefined = isStruct(value)
        ? value.field(field, i === fields.length - 1 ? args : [])
        : undefined;
      if (found === undefined) throw new TemplateError(`can't evaluate field ${field}`);
      value = found;
    }
    return value;
  }

  /** A function with a rest parameter takes any number of arguments beyond its named ones. */
  #function(name: string, args: readonly Value[]): Value {
    const call = this.#functions[name];
    if (call === undefined) throw new TemplateError(`function ${JSON.stringify(name)} not defined`);
    if (args.length < call.length || (args.length > call.length && !variadic.has(name))) {
      throw new TemplateError(`wrong number of args for ${name}: want ${call.length} got ${args.length}`);
    }
    return call(...args);
  }
}

function variable(scope: Scope, name: string): Scope[number] {
  const found = scope.findLast((each) => each.name === name);
  if (found === undefined) throw new TemplateError(`undefined variable ${JSON.stringify(name)}`);
  return found;
}

function isStruct(value: Value): value is Struct {
  return typeof value === 'object' && !Array.isArray(value);
}

function isTrue(value: Value): boolean {
  return Array.isArray(value) ? value.length > 0 : Boolean(value);
}

export function textOf(value: Value): string {
  if (typeof value !== 'object') return String(value);
  if (isStruct(value) && value.text !== undefined) return value.text;
  throw new TemplateError(
    'a list of interfaces is not an address: end with | attr "address" or | join "address" " "',
  );
}

export function listOf(value: Value): readonly Value[] {
  if (typeof value === 'object' && !isStruct(value)) return value;
  throw new TemplateError(
    `a list of interfaces is needed, not ${isStruct(value) ? 'a single one' : JSON.stringify(value)}`,
  );
}

export function integerOf(value: Value): number {
  if (/^[+-]?\d+$/.test(textOf(value))) return Number(textOf(value));
  throw new TemplateError(`${JSON.stringify(value)} is not a whole number`);
}

function compare(a: Value, b: Value): number {
  if (typeof a !== typeof b || typeof a === 'object' || typeof b === 'object')
    throw new TemplateError('incompatible types for comparison');
  return a === b ? 0 : a < b ? -1 : 1;
}

/** The verbs that make sense in an address: `%s`, `%v`, `%d`, `%q`, `%t`. */
function printf(format: string, args: Value[]): string {
  return format.replaceAll(/%(.?)/g, (whole, verb: string) => {
    if (verb === '%') return verb;
    const value = args.shift();
    if (!/^[svdqt]$/.test(verb) || value === undefined)
      throw new TemplateError(`printf cannot fill in ${whole}`);
    return verb === 'q' ? JSON.stringify(textOf(value)) : textOf(value);
  });
}

const variadic = new Set(['and', 'or', 'eq', 'print', 'println', 'printf', 'slice']);

const builtIn: Functions = {
  and: (first, ...rest) => rest.at(-1) ?? first,
  or: (first, ...rest) => rest.at(-1) ?? first,
  not: (value) => !isTrue(value),
  eq: (a, b, ...more) => [b, ...more].some((each) => compare(a, each) === 0),
  ne: (a, b) => compare(a, b) !== 0,
  lt: (a, b) => compare(a, b) < 0,
  le: (a, b) => compare(a, b) <= 0,
  gt: (a, b) => compare(a, b) > 0,
  ge: (a, b) => compare(a, b) >= 0,
  len: (value) => (typeof value === 'string' ? value : listOf(value)).length,
  index: (list, at) => {
    const found = listOf(list)[integerOf(at)];
    if (found === undefined) throw new TemplateError(`index out of range: ${textOf(at)}`);
    return found;
  },
  slice: (value, ...bounds) =>
    (typeof value === 'string' ? value : listOf(value)).slice(...bounds.map(integerOf)),
  // A space stands between two values of which neither is a string.
  print: (...values) =>
    values
      .map(
        (value, i) =>
          (typeof value !== 'string' && typeof (values[i - 1] ?? '') !== 'string' ? ' ' : '') + textOf(value),
      )
      .join(''),
  println: (...values) => `${values.map(textOf).join(' ')}\n`,
  printf: (format, ...values) => printf(textOf(format), [...values]),
};
