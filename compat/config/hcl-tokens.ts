import { isUtf8 } from 'node:buffer';

/** A token of HCL 1. `text`: the decoded text of a string or heredoc, or the spelling of a name or number. */
export interface HclToken {
  readonly kind: 'name' | 'string' | 'number' | '{' | '}' | '[' | ']' | '=' | ',' | 'end';
  readonly text: string;
  /** Its offset in the file in UTF-16 units. */
  readonly at: number;
}

/** Thrown only within the parser. `parseHcl` returns it as a value. */
export class HclSyntaxError extends Error {
  override readonly name = 'HclSyntaxError';
  readonly at: number;

  constructor(at: number, reason: string) {
    super(reason);
    this.at = at;
  }
}

const name = /[\p{L}_][\p{L}\p{N}_.-]*/uy;
const number = /-?(?:0[xX][\da-fA-F]+|\d+(?:\.\d+)?(?:[eE][+-]?\d+)?)/y;
const heredocStart = /<<(-?)([\p{L}\p{N}_]+)\r?\n/uy;
const punctuation = '{}[]=,';
/** Each token takes about 60 bytes of memory. A rule of a policy has seven. */
const tokensMax = 500_000;

/** Reads a file token by token. */
export class HclScanner {
  readonly #source: string;
  readonly #onComment: ((comment: string) => void) | undefined;
  #at = 0;
  #tokens = 0;

  constructor(source: string, onComment?: (comment: string) => void) {
    this.#source = source;
    this.#onComment = onComment;
  }

  /** The offset after the token that was read last. */
  get end(): number {
    return this.#at;
  }

  /**
   * The last token, `end`, may be read repeatedly.
   *
   * @throws HclSyntaxError
   */
  next(): HclToken {
    const source = this.#source;
    const at = this.#skipBlanks();
    const char = source[at];
    if (char === undefined) return this.#token('end', '', at, at);
    if (++this.#tokens >= tokensMax) fail(at, `more than ${tokensMax} tokens`);
    if (punctuation.includes(char)) return this.#token(char as HclToken['kind'], char, at, at + 1);
    if (char === '"' || char === '<') {
      const { text, end } = char === '"' ? readString(source, at) : readHeredoc(source, at);
      return this.#token('string', text, at, end);
    }
    const word = match(name, source, at);
    if (word !== undefined) return this.#token('name', word, at, at + word.length);
    const digits = match(number, source, at);
    if (digits !== undefined) return this.#token('number', decimalText(digits), at, at + digits.length);
    return char === '/' ? fail(at + 1, "expected '/' for comment") : fail(at, 'illegal char');
  }

  #token(kind: HclToken['kind'], text: string, at: number, end: number): HclToken {
    this.#at = end;
    return { kind, text, at };
  }

  /** Returns the offset after spaces and comments. */
  #skipBlanks(): number {
    const source = this.#source;
    for (let at = this.#at; ;) {
      const char = source[at];
      if (char === ' ' || char === '\n' || char === '\t' || char === '\r') {
        at += 1;
        continue;
      }
      let end: number;
      if (char === '#' || (char === '/' && source[at + 1] === '/')) end = endOfLine(source, at);
      else if (char === '/' && source[at + 1] === '*') {
        const closing = source.indexOf('*/', at + 2);
        if (closing === -1) return at;
        end = closing + 2;
      } else return at;
      this.#onComment?.(source.slice(at, end));
      at = end;
    }
  }
}

function endOfLine(source: string, at: number): number {
  const newline = source.indexOf('\n', at);
  return newline === -1 ? source.length : newline;
}

function match(pattern: RegExp, source: string, at: number): string | undefined {
  pattern.lastIndex = at;
  return pattern.test(source) ? source.slice(at, pattern.lastIndex) : undefined;
}

/** Converts hexadecimal and octal numbers to decimal. As in C, a leading zero means octal. */
function decimalText(digits: string): string {
  const sign = digits.startsWith('-') ? '-' : '';
  const rest = digits.slice(sign.length);
  if (/^0[xX]/.test(rest)) return `${sign}${Number(rest)}`;
  if (/^0[0-7]+$/.test(rest)) return `${sign}${Number.parseInt(rest, 8)}`;
  return digits;
}

const escapes: Readonly<Record<string, string>> = {
  a: '\u0007',
  b: '\b',
  f: '\f',
  n: '\n',
  r: '\r',
  t: '\t',
  v: '\v',
  '\\': '\\',
  '"': '"',
};
const codePoint = /\\(?:u[\da-fA-F]{4}|U[\da-fA-F]{8})/y;
/** As in Go, these escapes are bytes of UTF-8: `\xc3\xa9` is one character. */
const bytes = /(?:\\(?:x[\da-fA-F]{2}|[0-3][0-7]{2})){1,4096}/y;

/** Reads a string in double quotes. As in Consul, text inside `${…}` is kept unchanged, even quotes. */
function readString(source: string, start: number): { readonly text: string; readonly end: number } {
  let parts: LongText | undefined;
  let depth = 0;
  /** The text from here on is not in `parts` yet. */
  let from = start + 1;
  for (let at = from; ;) {
    const char = source[at];
    if (char === undefined || (char === '\n' && depth === 0)) fail(at, 'literal not terminated');
    if (depth === 0 && char === '"')
      return { text: (parts?.text() ?? '') + source.slice(from, at), end: at + 1 };
    if (depth === 0 && char === '\\') {
      const escape = readEscape(source, at);
      (parts ??= new LongText()).add(source.slice(from, at) + escape.text);
      from = at += escape.length;
      continue;
    }
    if (char === '{' && (depth > 0 || (at > from && source[at - 1] === '$'))) depth++;
    else if (char === '}' && depth > 0) depth--;
    at += 1;
  }
}

/** A text of many short parts. Joined by `+`, or kept in one list, each part would take up to 32 bytes of memory. */
class LongText {
  #joined = '';
  #parts: string[] = [];

  add(part: string): void {
    if (this.#parts.push(part) < 1024) return;
    this.#joined = this.text();
    this.#parts = [];
  }

  text(): string {
    return this.#joined + this.#parts.join('');
  }
}

function readEscape(source: string, at: number): { readonly text: string; readonly length: number } {
  const simple = escapes[source[at + 1] ?? ''];
  if (simple !== undefined) return { text: simple, length: 2 };
  const run = match(bytes, source, at);
  if (run !== undefined) {
    const values = Buffer.allocUnsafe(run.length / 4);
    for (let i = 0; i < run.length; i += 4)
      values[i / 4] =
        run[i + 1] === 'x'
          ? Number.parseInt(run.slice(i + 2, i + 4), 16)
          : Number.parseInt(run.slice(i + 1, i + 4), 8);
    return { text: textOfBytes(values), length: run.length };
  }
  const code = match(codePoint, source, at) ?? fail(at + 1, 'illegal char escape');
  const point = Number.parseInt(code.slice(2), 16);
  if (point > 0x10ffff) fail(at, 'illegal char escape');
  return { text: String.fromCodePoint(point), length: code.length };
}

/** Bytes that are not UTF-8 become lone surrogates, so that a policy keeps them: see compat/acl/name-bytes.ts. */
function textOfBytes(values: Buffer): string {
  if (isUtf8(values)) return values.toString();
  return Array.from(values, (byte) => String.fromCharCode(byte < 0x80 ? byte : 0xdc00 + byte)).join('');
}

/**
 * Reads a heredoc. `<<EOF` keeps the lines unchanged. `<<-EOF` removes the indentation of the end marker if all
 * lines have it.
 */
function readHeredoc(source: string, start: number): { readonly text: string; readonly end: number } {
  heredocStart.lastIndex = start;
  const head = heredocStart.exec(source);
  if (head === null) return fail(start, "heredoc expected second '<', a word and a new line");
  const [opening, dash, marker = ''] = head;
  const from = start + opening.length;
  for (let at = source.indexOf(marker, from); at !== -1;) {
    const [lineStart, lineEnd] = [source.lastIndexOf('\n', at) + 1, endOfLine(source, at)];
    if (source.slice(lineStart, lineEnd).trim() === marker) {
      const text = source.slice(from, lineStart);
      return { text: dash === '-' ? withoutIndent(text, source.slice(lineStart, at)) : text, end: lineEnd };
    }
    at = source.indexOf(marker, lineEnd);
  }
  return fail(source.length, 'heredoc not terminated');
}

/** Each line ends with a line break. If one of them lacks the indentation, all keep theirs. */
function withoutIndent(lines: string, indent: string): string {
  if (indent === '') return lines;
  const stripped = new LongText();
  for (let at = 0; at < lines.length;) {
    if (!lines.startsWith(indent, at)) return lines;
    const end = endOfLine(lines, at) + 1;
    stripped.add(lines.slice(at + indent.length, end));
    at = end;
  }
  return stripped.text();
}

function fail(at: number, reason: string): never {
  throw new HclSyntaxError(at, reason);
}
