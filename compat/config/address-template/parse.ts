// The syntax of Go's text/template.

/** A template cannot be read or run. The message says why. */
export class TemplateError extends Error {}

export type Term =
  | { readonly kind: 'literal'; readonly value: string | number | boolean }
  | { readonly kind: 'function'; readonly name: string }
  /** `$x.A.B`, or with `.` as the name `.A.B`. */
  | { readonly kind: 'variable'; readonly name: string; readonly fields: readonly string[] }
  /** `(pipeline).A.B` */
  | { readonly kind: 'group'; readonly pipeline: Pipeline; readonly fields: readonly string[] };

/** `$a, $b := command | command`. A command is a term and its arguments. */
export interface Pipeline {
  readonly variables: readonly string[];
  /** `=` instead of `:=`. */
  readonly isAssignment: boolean;
  readonly commands: readonly (readonly Term[])[];
}

export type Node =
  | { readonly kind: 'text'; readonly text: string }
  | { readonly kind: 'print'; readonly pipeline: Pipeline }
  | {
      readonly kind: 'if' | 'with' | 'range';
      readonly pipeline: Pipeline;
      readonly body: readonly Node[];
      readonly otherwise: readonly Node[];
    }
  | { readonly kind: 'template'; readonly name: string; readonly pipeline: Pipeline | undefined }
  | { readonly kind: 'break' | 'continue' };

export interface Template {
  readonly nodes: readonly Node[];
  /** By `define` and `block`. */
  readonly named: ReadonlyMap<string, readonly Node[]>;
}

/** Text outside of braces, or the words inside one pair. */
type Piece = string | string[];

/** The parser's time grows with the square of this. Real templates have a few hundred characters. */
const lengthMax = 8192;

/** @throws TemplateError */
export function parseTemplate(text: string, isFunction: (name: string) => boolean): Template {
  if (text.length > lengthMax) throw new TemplateError(`it has more than ${lengthMax} characters`);
  const parser = new Parser(split(text), isFunction);
  const { nodes, closer } = parser.list();
  if (closer !== undefined) throw new TemplateError(`unexpected {{${closer[0]}}}`);
  return { nodes, named: parser.named };
}

const word = /\s*(\/\*[^]*?\*\/|"(?:[^"\\\n]|\\.)*"|`[^`]*`|:=|[=|(,]|\)(?:\.\w+)*|[+-]?[\w$.]+)/y;
const closing = /\s+-\}\}\s*|\s*\}\}/y;

/** A minus beside the braces, as in `{{- x -}}`, removes the white space on that side. */
function split(text: string): Piece[] {
  const pieces: Piece[] = [];
  for (let at = 0; ; at = closing.lastIndex) {
    const open = text.indexOf('{{', at);
    if (open === -1) return [...pieces, text.slice(at)];
    const trims = /^-\s/.test(text.slice(open + 2));
    const words: string[] = [];
    pieces.push(trims ? text.slice(at, open).trimEnd() : text.slice(at, open));
    for (at = open + (trims ? 3 : 2); matchAt(closing, text, at) === null; at = word.lastIndex) {
      const found = matchAt(word, text, at)?.[1];
      if (found === undefined) {
        throw new TemplateError(
          text.includes('}}', at) ? `unexpected ${JSON.stringify(text.slice(at).trim())}` : '{{ without }}',
        );
      }
      words.push(found);
    }
    if (words.length !== 1 || words[0]?.startsWith('/*') !== true) pieces.push(words);
  }
}

function matchAt(pattern: RegExp, text: string, at: number): RegExpExecArray | null {
  pattern.lastIndex = at;
  return pattern.exec(text);
}

/** The parser is recursive. */
const depthMax = 100;

class Parser {
  readonly named = new Map<string, readonly Node[]>();
  readonly #pieces: Piece[];
  readonly #isFunction: (name: string) => boolean;
  #depth = 0;

  constructor(pieces: Piece[], isFunction: (name: string) => boolean) {
    this.#pieces = pieces;
    this.#isFunction = isFunction;
  }

  /** Reads up to the next `else` or `end`, which is the `closer`. */
  list(): { readonly nodes: readonly Node[]; readonly closer: string[] | undefined } {
    const nodes: Node[] = [];
    for (let piece = this.#pieces.shift(); piece !== undefined; piece = this.#pieces.shift()) {
      if (typeof piece === 'string') nodes.push({ kind: 'text', text: piece });
      else if (piece[0] === 'else' || piece[0] === 'end') return { nodes, closer: piece };
      else nodes.push(this.#nested(() => this.#action(piece)));
    }
    return { nodes, closer: undefined };
  }

  #nested<T>(read: () => T): T {
    if (++this.#depth > depthMax) throw new TemplateError(`nested more than ${depthMax} levels deep`);
    const inner = read();
    this.#depth -= 1;
    return inner;
  }

  #action(words: string[]): Node {
    const [kind, ...rest] = words;
    if (kind === 'break' || kind === 'continue') return { kind };
    if (kind === 'template' || kind === 'block' || kind === 'define') {
      const name = unquote(rest.shift() ?? '');
      if (kind !== 'template') this.named.set(name, this.#upToEnd(kind));
      if (kind === 'define') return { kind: 'text', text: '' };
      return { kind: 'template', name, pipeline: rest.length === 0 ? undefined : this.#whole(rest) };
    }
    if (kind !== 'if' && kind !== 'with' && kind !== 'range')
      return { kind: 'print', pipeline: this.#whole(words) };
    const pipeline = this.#whole(rest);
    const { nodes: body, closer } = this.list();
    if (closer === undefined) throw new TemplateError(`{{${kind}}} without {{end}}`);
    if (closer[0] === 'end') return { kind, pipeline, body, otherwise: [] };
    // `else if` shares the `end` of the first `if`.
    return {
      kind,
      pipeline,
      body,
      otherwise:
        closer.length > 1 ? [this.#nested(() => this.#action(closer.slice(1)))] : this.#upToEnd(kind),
    };
  }

  #upToEnd(kind: string): readonly Node[] {
    const { nodes, closer } = this.list();
    if (closer?.[0] !== 'end') throw new TemplateError(`{{${kind}}} without {{end}}`);
    return nodes;
  }

  #whole(words: string[]): Pipeline {
    const pipeline = this.#pipeline(words);
    if (words.length > 0) throw new TemplateError(') without (');
    return pipeline;
  }

  /** Takes words from the front, up to a closing parenthesis. */
  #pipeline(words: string[]): Pipeline {
    const sign = words[1] === ',' ? 3 : 1;
    const head = words[sign] === ':=' || words[sign] === '=' ? words.splice(0, sign + 1) : [];
    const commands: Term[][] = [[]];
    while (words[0] !== undefined && !words[0].startsWith(')')) {
      const next = words.shift() ?? '';
      if (next === '|') commands.push([]);
      else commands.at(-1)?.push(this.#term(next, words));
    }
    if (commands.some((command) => command.length === 0))
      throw new TemplateError('missing value for command');
    return {
      variables: head.filter((each) => each.startsWith('$')),
      isAssignment: head.at(-1) === '=',
      commands,
    };
  }

  #term(text: string, words: string[]): Term {
    if (text === '(') {
      const pipeline = this.#nested(() => this.#pipeline(words));
      const close = words.shift();
      if (close === undefined) throw new TemplateError('( without )');
      return { kind: 'group', pipeline, fields: close.split('.').slice(1) };
    }
    if (/^["`]/.test(text)) return { kind: 'literal', value: unquote(text) };
    if (text === 'true' || text === 'false') return { kind: 'literal', value: text === 'true' };
    if (!Number.isNaN(Number(text))) return { kind: 'literal', value: Number(text) };
    const [name = '', ...fields] = text.split('.');
    if (/^[$.]/.test(text))
      return { kind: 'variable', name: name || '.', fields: text === '.' ? [] : fields };
    if (!this.#isFunction(text)) throw new TemplateError(`function ${JSON.stringify(text)} not defined`);
    return { kind: 'function', name: text };
  }
}

const escapes: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t' };

function unquote(text: string): string {
  if (text.startsWith('`')) return text.slice(1, -1);
  if (!text.startsWith('"')) throw new TemplateError(`${text} must stand in quotes`);
  return text
    .slice(1, -1)
    .replaceAll(/\\(x[\da-f]{2}|u[\da-f]{4}|.)/gi, (_, escape: string) =>
      escape.length > 1
        ? String.fromCharCode(Number.parseInt(escape.slice(1), 16))
        : (escapes[escape] ?? escape),
    );
}
