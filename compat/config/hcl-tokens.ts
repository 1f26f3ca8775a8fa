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

const blank = /[ \t\r\n]+|#[^\n]*|\/\/[^\n]*|\/\*[\s\S]*?\*\//y;
const name = /[\p{L}_][\p{L}\p{N}_.-]*/uy;
const number = /-?(?:0[xX][\da-fA-F]+|\d+(?:\.\d+)?(?:[eE][+-]?\d+)?)/y;
const heredocStart = /<<(-?)([\p{L}\p{N}_]+)\r?\n/uy;
const punctuation = '{}[]=,';
/** Each token takes about 60 bytes of memory. A rule of a policy has seven. */
const tokensMax = 500_000;

/**
 * Splits a file into tokens, of which the last is `end`.
 *
 * @throws HclSyntaxError
 */
export function tokenizeHcl(source: string): readonly HclToken[] {
  const tokens: HclToken[] = [];
  let at = 0;

  const push = (kind: HclToken['kind'], text: string, start: number): void => {
    if (tokens.push({ kind, text, at: start }) > tokensMax) fail(start, `more than ${tokensMax} tokens`);
  };

  for (;;) {
    at += match(blank, source, at)?.length ?? 0;
    if (match(blank, source, at) !== undefined) continue;
    const start = at;
    const char = source[at];
    if (char === undefined) {
      push('end', '', start);
      return tokens;
    }
    if (punctuation.includes(char)) {
      push(char as HclToken['kind'], char, start);
      at++;
    } else if (char === '"') {
      const string = readString(source, at);
      push('string', string.text, start);
      at = string.end;
    } else if (char === '<') {
      const heredoc = readHeredoc(source, at);
      push('string', heredoc.text, start);
      at = heredoc.end;
    } else {
      const word = match(name, source, at);
      const digits = word === undefined ? match(number, source, at) : undefined;
      if (word !== undefined) push('name', word, start);
      else if (digits !== undefined) push('number', decimalText(digits), start);
      else if (char === '/') fail(at + 1, "expected '/' for comment");
      else fail(at, 'illegal char');
      at += (word ?? digits ?? '').length;
    }
  }
}

function match(pattern: RegExp, source: string, at: number): string | undefined {
  pattern.lastIndex = at;
  return pattern.exec(source)?.[0];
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
const ordinary = /[^"\\${}\n]+/y;
const codePoint = /\\(?:u[\da-fA-F]{4}|U[\da-fA-F]{8})/y;
/** As in Go, these escapes are bytes of UTF-8: `\xc3\xa9` is one character. */
const bytes = /(?:\\(?:x[\da-fA-F]{2}|[0-3][0-7]{2})){1,4096}/y;

/** Reads a string in double quotes. As in Consul, text inside `${…}` is kept unchanged, even quotes. */
function readString(source: string, start: number): { readonly text: string; readonly end: number } {
  let text = '';
  let depth = 0;
  let at = start + 1;
  for (;;) {
    const char = source[at];
    if (char === undefined || (char === '\n' && depth === 0)) fail(at, 'literal not terminated');
    if (depth === 0 && char === '"') return { text, end: at + 1 };
    if (char === '$' && source[at + 1] === '{') {
      depth++;
      text += '${';
      at += 2;
      continue;
    }
    if (depth > 0 && char === '{') depth++;
    if (depth > 0 && char === '}') depth--;
    if (depth > 0 || char !== '\\') {
      const run = match(ordinary, source, at) ?? char;
      text += run;
      at += run.length;
      continue;
    }
    const escape = readEscape(source, at);
    text += escape.text;
    at += escape.length;
  }
}

function readEscape(source: string, at: number): { readonly text: string; readonly length: number } {
  const simple = escapes[source[at + 1] ?? ''];
  if (simple !== undefined) return { text: simple, length: 2 };
  const run = match(bytes, source, at);
  if (run !== undefined) {
    const values = run
      .split('\\')
      .slice(1)
      .map((each) => Number(each.startsWith('x') ? `0${each}` : `0o${each}`));
    return { text: textOfBytes(Buffer.from(values)), length: run.length };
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
  const lines: string[] = [];
  let at = start + opening.length;
  for (;;) {
    if (at >= source.length) fail(source.length, 'heredoc not terminated');
    const newline = source.indexOf('\n', at);
    const lineEnd = newline === -1 ? source.length : newline;
    const line = source.slice(at, lineEnd);
    if (line.trim() === marker) {
      const indent = line.slice(0, line.indexOf(marker));
      const strip = dash === '-' && lines.every((each) => each.startsWith(indent));
      const text = lines.map((each) => `${strip ? each.slice(indent.length) : each}\n`).join('');
      return { text, end: lineEnd };
    }
    lines.push(line);
    at = lineEnd + 1;
  }
}

function fail(at: number, reason: string): never {
  throw new HclSyntaxError(at, reason);
}
