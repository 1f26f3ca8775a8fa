import { hostFrame, frame, parsers } from '../../test/fuzz/parsers.ts';
import { fullReport } from '../../test/fuzz/reports.ts';
import { packBody } from '../../src/wire/envelope.ts';

// The most expensive inputs that are known for each parser, at the limits of docs/limits.md.

export type Target = keyof typeof parsers | 'HTTP server';
type Worst = readonly [target: Target, what: string, input: () => string | Uint8Array];

const [KiB, MiB] = [1024, 1024 * 1024];

/** `start`, `unit` as often as fits, and `end`. */
function filled(bytes: number, start: string, unit: string, end = ''): string {
  return (
    start + unit.repeat(Math.floor((bytes - Buffer.byteLength(start + end)) / Buffer.byteLength(unit))) + end
  );
}

function numbered(count: number, each: (n: number) => string, separator = ''): string {
  return Array.from({ length: count }, (_, n) => each(n)).join(separator);
}

/** The connection ends with the response to a second request, so the whole body has been read by then. */
function inChunksOfOneByte(request: string): string {
  const last = 'GET /v1/kv/a HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n';
  return `${request} HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n${'1\r\n \r\n'.repeat(3_000_000)}0\r\n\r\n${last}`;
}

/** A real report of 30 MB with a long list, whose text is spread by spaces. */
function reportWith(name: string, item: string, count: number): string {
  return fullReport.replace(
    /\}$/,
    () => `,"${name}":[${`${item},`.padEnd(30e6 / count).repeat(count)}${item}]}`,
  );
}

const raw = String.raw;

export const worstInputs: readonly Worst[] = [
  ['HTTP server', 'a body in chunks of one byte', () => inChunksOfOneByte('PUT /v1/catalog/register')],
  ['HTTP server', 'the same, which nobody reads', () => inChunksOfOneByte('GET /v1/kv/a')],
  ['HTTP request', 'many parameters', () => `GET /?${numbered(130_000, (n) => `a${n}`, '&')} HTTP/1.1`],
  ['HTTP request', 'many segments', () => filled(MiB, 'GET ', '/a', ' HTTP/1.1')],
  ['HTTP request', 'a long number', () => filled(MiB, 'GET /?index=', '9', ' HTTP/1.1')],
  [
    'HTTP response to a check',
    'spaces',
    () => filled(MiB - KiB, 'HTTP/1.1 200 OK\r\nContent-Length: 1', ' ', '1\r\n\r\n'),
  ],
  ['URL of a check', 'spaces', () => filled(64 * KiB, 'http://a/', ' ')],
  ["hosts' frames", 'pings', () => Buffer.alloc(13 * 10_000, hostFrame(9, 0))],
  [
    "hosts' differences",
    'short copies',
    () => Buffer.alloc(12 * 262_144, Buffer.of(0, 0, 0, 0, 0, 0, 0, 32, 0, 0, 0, 0)),
  ],
  [
    "hosts' requests",
    'empty objects',
    () => `{"id":"a","changes":{"services":[${'{},'.repeat(99_000)}{}]}}`.padEnd(4 * MiB),
  ],
  ['JSON', 'one text', () => filled(16 * MiB, '"', 'a', '"')],
  ['JSON', 'a text that does not end', () => filled(16 * MiB, '"', 'a')],
  ['JSON', 'halves of surrogate pairs', () => filled(16 * MiB, '"', raw`\ud800`, '"')],
  ['JSON', 'many fields', () => `{${numbered(199_000, (n) => `"${String(n).padEnd(70, 'a')}":1`, ',')}}`],
  ['JSON', 'many numbers above 2^53', () => `[${numbered(199_000, () => '18446744073709551615', ',')}]`],
  ['base64', 'line breaks', () => filled(8 * MiB, '', 'a\n', '!')],
  ['duration', 'unprintable characters', () => filled(16 * MiB, '', 'é')],
  [
    'filter',
    'wide ranges that ignore case',
    () => `Node.Node matches \`(?i)[${'B-\u{1e942}'.repeat(2000)}]\``,
  ],
  [
    'filter',
    'as many of them as are allowed',
    () => `Node.Node matches \`(?i)[${'B-\u{1e942}'.repeat(2)}]\``,
  ],
  ['filter', 'many errors', () => filled(8 * KiB, '', raw`a=="\q" or `, 'a==1')],
  ['regular expression', 'Unicode classes', () => `(?i)${raw`\p{Ll}`.repeat(60)}`],
  ['regular expression', 'a repeated Unicode class', () => raw`^\pL{470}$`],
  ['regular expression', 'repetitions', () => '(?:abc){0,1000}'],
  ['regular expression', 'many groups', () => '(.?)'.repeat(490)],
  ['query template', 'many lines', () => filled(512 * KiB, '', '${name.full}\n')],
  ['query template', 'one long sum', () => `\${1${'+1'.repeat(49_999)}}`],
  ['HCL', 'escapes', () => filled(4 * MiB, 'a = "', raw`\n`, '"')],
  ['HCL', 'a heredoc of empty lines', () => filled(4 * MiB, 'a = <<-EOF\n', ' \n', ' EOF\n')],
  [
    'ACL rules',
    '10,000 rules',
    () => numbered(10_000, (n) => `key_prefix "app/${n}/" { policy = "read" }\n`),
  ],
  [
    'ACL rules',
    '70,000 rules',
    () => numbered(70_000, (n) => `key_prefix "applications/config/${n}/" { policy = "read" }`),
  ],
  [
    'ACL rules',
    '60,000 rules in JSON',
    () => `{"key":{${numbered(60_000, (n) => `"applications/settings/${n}/":{"policy":"read"}`, ',')}}}`,
  ],
  [
    'ACL rules',
    'deep and wide JSON',
    () => `${'{"a":'.repeat(98)}{${numbered(90_000, (n) => `"${n}":{}`, ',')}${'}'.repeat(99)}`,
  ],
  ['ACL rules', 'comments', () => filled(4 * MiB, '', '#\n', 'a=1 a=1 a=1 a=1')],
  [
    'legacy ACL rules',
    'comments that do not end, in a heredoc',
    () => filled(4 * MiB, 'a = <<EOF\n', '/* ', '\nEOF\n'),
  ],
  [
    'DNS query',
    'pointers',
    () =>
      Buffer.concat([
        Buffer.of(0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0),
        Buffer.alloc(65_000, Buffer.of(0xc0, 12)),
      ]),
  ],
  [
    'gossip',
    'a million empty lists',
    () =>
      frame(packBody([Buffer.concat([Buffer.of(0xdd, 0, 0x0f, 0xff, 0xf0), Buffer.alloc(0xffff0, 0x90)])])),
  ],
  ['archive', 'zeros inside', () => Buffer.concat([Buffer.of(0, 0, 3, 0, 0, 0), Buffer.alloc(16 * MiB)])],
  [
    'report',
    'nothing but empty objects',
    () => filled(30e6, '{"schema":"readconsistency/1","samples":[', '{},', '{}]}'),
  ],
  ['report', 'as many empty objects as are parsed', () => reportWith('samples', '{}', 590_000)],
  [
    'report',
    'objects with different fields',
    () =>
      fullReport.replace(/\}$/, () => `,"a":[${numbered(590_000, (n) => `{"a${n}":1}`.padEnd(50), ',')}]}`),
  ],
  ['report', 'numbers in place of texts', () => reportWith('notes', '-1', 3_000_000)],
];
