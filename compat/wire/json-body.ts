import { err, ok, type Result } from '../../src/kernel/result.ts';
import { parseJson, type JsonValue } from './go-json.ts';

/**
 * Decodes a body as Go's `json.NewDecoder(body).Decode`: reads the first JSON value and ignores what follows. The
 * error is Go's text (`EOF`, `unexpected EOF`, `invalid character 'x' after array element`, …), which Consul sends
 * to clients.
 */
export function decodeJsonBody(body: Uint8Array): Result<JsonValue, string> {
  const whole = parseJson(decoder.decode(body));
  if (whole.ok) return whole;
  const end = firstValueEnd(body);
  return end.ok ? parseJson(decoder.decode(body.subarray(0, end.value))) : end;
}

/** Keeps a byte-order mark, which Go then refuses as an invalid character. */
const decoder = new TextDecoder('utf-8', { ignoreBOM: true });

/** An object or array that is not closed yet. */
type Open = 'object' | 'array';

/** The offset after the first value, or a Go decoder's error. */
function firstValueEnd(bytes: Uint8Array): Result<number, string> {
  const scan = new Scan(bytes);
  const open: Open[] = [];
  scan.space();
  if (scan.atEnd) return err('EOF');
  let expects: 'value' | 'first-element' | 'key' | 'first-key' | 'after-value' = 'value';
  for (;;) {
    scan.space();
    switch (expects) {
      case 'value':
      case 'first-element': {
        const char = scan.peek();
        if (expects === 'first-element' && char === ']') {
          scan.take();
          open.pop();
          expects = 'after-value';
        } else if (char === '{') {
          scan.take();
          open.push('object');
          expects = 'first-key';
        } else if (char === '[') {
          scan.take();
          open.push('array');
          expects = 'first-element';
        } else {
          if (!scan.scalar()) return err(scan.problem);
          expects = 'after-value';
        }
        break;
      }
      case 'key':
      case 'first-key':
        if (expects === 'first-key' && scan.peek() === '}') {
          scan.take();
          open.pop();
          expects = 'after-value';
          break;
        }
        if (scan.peek() !== '"') return err(scan.unexpected('looking for beginning of object key string'));
        if (!scan.string()) return err(scan.problem);
        scan.space();
        if (scan.peek() !== ':') return err(scan.unexpected('after object key'));
        scan.take();
        expects = 'value';
        break;
      case 'after-value': {
        const inside = open.at(-1);
        if (inside === undefined) return ok(scan.at);
        const char = scan.peek();
        if (char === ',') {
          scan.take();
          expects = inside === 'object' ? 'key' : 'value';
        } else if (char === (inside === 'object' ? '}' : ']')) {
          scan.take();
          open.pop();
        } else {
          return err(
            scan.unexpected(inside === 'object' ? 'after object key:value pair' : 'after array element'),
          );
        }
        break;
      }
    }
  }
}

/** A cursor over the bytes. Its methods return false on an error, which is then in `problem`. */
class Scan {
  readonly #bytes: Uint8Array;
  at = 0;
  problem = '';

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  get atEnd(): boolean {
    return this.at >= this.#bytes.length;
  }

  peek(): string {
    return this.atEnd ? '' : String.fromCharCode(this.#bytes[this.at] as number);
  }

  take(): void {
    this.at += 1;
  }

  space(): void {
    this.#skip(spaces);
  }

  unexpected(context: string): string {
    return this.atEnd ? 'unexpected EOF' : `invalid character ${quoteByte(this.peek())} ${context}`;
  }

  scalar(): boolean {
    const char = this.peek();
    if (char === '"') return this.string();
    if (char === '-' || isDigit(char)) return this.#number();
    for (const word of ['true', 'false', 'null']) if (char === word[0]) return this.#word(word);
    return this.#fail('looking for beginning of value');
  }

  string(): boolean {
    this.at = endOfValidText(this.#bytes, this.at + 1);
    const char = this.peek();
    if (char !== '"' && char !== '\\') return this.#fail('in string literal');
    this.take();
    if (char === '"') return true;
    if (this.peek() !== 'u') return this.#fail('in string escape code');
    this.take();
    this.#skip(hexDigits);
    return this.#fail('in \\u hexadecimal character escape');
  }

  #word(word: string): boolean {
    for (const char of word) {
      if (this.peek() !== char) return this.#fail(`in literal ${word} (expecting '${char}')`);
      this.take();
    }
    return true;
  }

  #number(): boolean {
    if (this.peek() === '-') {
      this.take();
      if (!isDigit(this.peek())) return this.#fail('in numeric literal');
    }
    if (this.peek() === '0') this.take();
    else this.#digits();
    if (this.peek() === '.') {
      this.take();
      if (!isDigit(this.peek())) return this.#fail('after decimal point in numeric literal');
      this.#digits();
    }
    if (this.peek() === 'e' || this.peek() === 'E') {
      this.take();
      if (this.peek() === '+' || this.peek() === '-') this.take();
      if (!isDigit(this.peek())) return this.#fail('in exponent of numeric literal');
      this.#digits();
    }
    return true;
  }

  #digits(): void {
    this.#skip(decimalDigits);
  }

  #skip(set: ByteSet): void {
    const bytes = this.#bytes;
    let { at } = this;
    while (at < bytes.length && set[bytes[at] as number] === 1) at += 1;
    this.at = at;
  }

  #fail(context: string): false {
    this.problem = this.unexpected(context);
    return false;
  }
}

/** A set of bytes: the array has 1 at the index of each member. */
type ByteSet = Uint8Array;

function byteSet(pattern: RegExp): ByteSet {
  return Uint8Array.from({ length: 256 }, (_, byte) => Number(pattern.test(String.fromCharCode(byte))));
}

const spaces = byteSet(/[ \t\r\n]/);
const decimalDigits = byteSet(/\d/);
const hexDigits = byteSet(/[\da-f]/i);
const unescaped = byteSet(/[ !#-[\]-\xff]/);
const shortEscapes = byteSet(/["\\/bfnrt]/);
const [backslash, letterU] = Buffer.from('\\u');

/** Inside a string: the offset of its closing quote, of a control character, or of an invalid escape. */
function endOfValidText(bytes: Uint8Array, from: number): number {
  const is = (set: ByteSet, at: number): boolean => set[bytes[at] ?? 0] === 1;
  for (let at = from; ;) {
    while (at < bytes.length && unescaped[bytes[at] as number] === 1) at += 1;
    if (bytes[at] !== backslash) return at;
    if (is(shortEscapes, at + 1)) at += 2;
    else if (bytes[at + 1] !== letterU) return at;
    else if (is(hexDigits, at + 2) && is(hexDigits, at + 3) && is(hexDigits, at + 4) && is(hexDigits, at + 5))
      at += 6;
    else return at;
  }
}

function isDigit(char: string): boolean {
  return char >= '0' && char <= '9';
}

/** Go's quoted form of one byte. */
function quoteByte(char: string): string {
  if (char === "'") return String.raw`'\''`;
  if (char === '"') return `'"'`;
  const code = char.charCodeAt(0);
  const short: Readonly<Record<string, string>> = { '\\': '\\\\', '\n': '\\n', '\r': '\\r', '\t': '\\t' };
  const written = short[char] ?? (code < 0x20 || code === 0x7f ? `\\x${hex(code, 2)}` : undefined);
  if (written !== undefined) return `'${written}'`;
  return code >= 0x80 && code < 0xa1 ? `'\\u${hex(code, 4)}'` : `'${char}'`;
}

function hex(code: number, digits: number): string {
  return code.toString(16).padStart(digits, '0');
}
