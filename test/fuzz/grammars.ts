import type { Grammar } from './inputs.ts';

const raw = String.raw;

export const httpHead: Grammar = {
  start: [
    '‹method› ‹target› HTTP/1.1‹eol›Host: x‹eol›‹headers›‹eol›',
    'GET /v1/kv/‹path› HTTP/1.1\r\nHost: x\r\n‹headers›\r\n',
    'GET / HTTP/1.0‹eol›‹eol›',
  ],
  method: ['GET', 'PUT', 'DELETE', 'get'],
  target: ['/v1/kv/‹path›', '/v1/kv/‹path›?‹query›', 'http://x/‹path›', '*'],
  path: ['a', '‹path›/‹path›', '..', '.', '%2F', '%c3%a4', '%zz', '\u00e4', ''],
  query: [
    'raw',
    '‹query›&‹query›',
    'index=‹digits›',
    'wait=‹digits›s',
    'max_stale=‹digits›.‹digits›m',
    'a=%20+',
    'b=%',
    'stale',
    'consistent',
  ],
  digits: ['7', '0', '‹digits›‹digits›', '18446744073709551616'],
  headers: ['', '‹header›‹eol›‹headers›'],
  header: [
    'Accept: */*',
    'Content-Length: ‹digits›',
    'Transfer-Encoding: chunked',
    'Connection: keep-alive',
    'X-Consul-Token:  a b ',
    ' folded',
    'User-Agent: a  b',
  ],
  eol: ['\r\n', '\r\n', '\r\n', '\n'],
};

export const httpResponse: Grammar = {
  start: ['HTTP/1.1 200 OK‹eol›‹headers›‹eol›body', 'HTTP/1.1 100 Continue‹eol›‹eol›‹start›'],
  headers: ['', '‹header›‹eol›‹headers›'],
  header: ['Server: a  b', 'Content-Length: 4', 'content-length:  4 ', ' folded', '\t'],
  eol: ['\r\n', '\n'],
};

export const url: Grammar = {
  start: ['http://‹host›‹path›', 'https://u:p@‹host›‹path›?a=b#c', '‹path›'],
  host: ['a.example', '‹host›:80', '[::1%25eth0]', '', '\u00e4'],
  path: ['/', '‹path›a b', '‹path›/..', '‹path›%2f', '‹path›%', '‹path›/./'],
};

export const json: Grammar = {
  start: ['‹value›', ' ‹value› rest'],
  value: ['‹scalar›', '[‹items›]', '{‹fields›}', '[]', '{ }'],
  items: ['‹scalar›', '‹value›', '‹value›, ‹items›'],
  fields: ['"a":‹scalar›', '"‹text›":‹value›', '"‹text›" : ‹value›,‹fields›'],
  scalar: ['null', 'true', 'false', '"‹text›"', '0', '-1.5e3', '18446744073709551615', '1e999'],
  text: [
    'a',
    '‹text›‹text›',
    '__proto__',
    'é😀',
    raw`\"`,
    raw`\\`,
    raw`\n`,
    raw`\u00e9`,
    raw`\ud83d`,
    raw`\ude00`,
    '[{,',
  ],
};

export const duration: Grammar = {
  start: ['‹parts›', '-‹parts›', '+‹parts›', '0'],
  parts: ['‹number›‹unit›', '‹number›‹unit›‹parts›'],
  number: ['‹digits›', '‹digits›.‹digits›', '.‹digits›', '‹digits›.'],
  digits: ['1', '0', '‹digits›‹digits›', '9223372036'],
  unit: ['s', 'ns', 'us', 'µs', 'ms', 'm', 'h', 'd'],
};

export const base64: Grammar = {
  start: ['‹groups›', '‹groups›YQ==', '‹groups›YWI=', '‹groups›YQ=\n='],
  groups: ['', 'YWJj‹groups›', '+/\r\n09‹groups›'],
};

export const regexp: Grammar = {
  start: ['‹branch›', '(?i)‹branch›', '‹branch›|‹start›', '^‹branch›$'],
  branch: ['a', '‹piece›', '‹piece›‹branch›'],
  piece: ['b', '‹atom›', '‹atom›‹repeat›'],
  repeat: ['*', '+?', '?', '{2}', '{0,9}', '{30,}', '{1000}', '{02}', '(?s){7}', raw`\Q\E{9}`],
  atom: [
    '.',
    'é',
    '(‹start›)',
    '(?:‹start›)',
    '(?i:‹start›)',
    '(?P<n>‹start›)',
    '[‹items›]',
    '[^‹items›]',
    '[]‹items›]',
    raw`\d`,
    raw`\b`,
    raw`\pL`,
    raw`\P{Greek}`,
    raw`\x{41}`,
    raw`\(`,
    raw`\Q(a[\E`,
  ],
  items: [
    'a-z',
    '‹items›‹items›',
    '(',
    ')',
    '[:alpha:]',
    '+-[',
    raw`\w`,
    raw`\]`,
    raw`\pN`,
    'B-\u{1e942}',
    raw`\x{100}-\x{ffff}`,
    raw`\101-\x7a`,
  ],
};

export const filter: Grammar = {
  ...regexp,
  pattern: regexp.start,
  start: ['‹match›', '(‹start›)', 'not ‹start›', '‹start› and ‹start›', '‹start› or ‹start›'],
  match: [
    '‹selector› == ‹operand›',
    '‹selector› != ‹operand›',
    '‹operand› in ‹selector›',
    '‹selector› not contains ‹operand›',
    '‹selector› is not empty',
    'Node.Node matches `‹branch›`',
  ],
  atom: (regexp['atom'] ?? []).map((choice) => choice.replace('‹start›', '‹branch›')),
  selector: [
    'Node.Node',
    'Service.Port',
    'Service.Tags',
    'Checks.Status',
    'Node.Meta.a',
    'Node.Meta["a b"]',
    'not',
    'Node.constructor',
  ],
  operand: ['web', '80', '-1.5', '"0x1_f"', '`a`', raw`"\x41\u00e9\303\251"`, raw`"\q"`, '""'],
};

export const template: Grammar = {
  start: ['web', '${‹expression›}', '‹start›\n‹start›', '$${a}'],
  expression: [
    '‹term›',
    '‹term› ‹operator› ‹expression›',
    '‹term›‹operator›‹expression›',
    '‹term› == ‹term› ? ‹expression› : ‹expression›',
  ],
  term: [
    '1',
    '0',
    '2.5',
    'true',
    'name.full',
    'name.suffix',
    'unknown',
    'match(‹expression›)',
    '(‹expression›)',
    '-‹term›',
    '!‹term›',
    '"‹start›"',
    raw`"\n\""`,
    '"0x10"',
  ],
  operator: ['+', '-', '*', '/', '%', '==', '!=', '<', '>=', '&&', '||'],
};

export const addressTemplate: Grammar = {
  start: [
    '{{ GetPrivateIP }}',
    '{{ ‹pipeline› }}',
    '{{- ‹pipeline› -}} ‹start›',
    '{{ if ‹term› }}‹start›{{ else }}b{{ end }}',
    '{{ with $a := ‹pipeline› }}‹start›{{ end }}',
    '{{ range GetAllInterfaces }}{{ . }}{{ end }}',
    '{{/* a */}}',
  ],
  pipeline: ['GetAllInterfaces', '‹term›', '‹pipeline› | ‹call›'],
  call: [
    'attr "address"',
    'include "name" ‹term›',
    'exclude "network" "10.0.0.0/8"',
    'sort "size,-type"',
    'limit ‹term›',
    'offset ‹term›',
    'join "address" " "',
    'math "address" "+2"',
    'unique "name"',
    'len',
  ],
  term: ['1', '-1', '"eth."', '`a`', '.', '$a', '(‹pipeline›)', 'true'],
};

const hclText = [
  'a',
  '‹text›‹text›',
  'é/',
  raw`\"`,
  raw`\\`,
  raw`\xc3\251`,
  raw`\u00e9`,
  '${a("}")}',
  '$',
  '{',
];

export const hcl: Grammar = {
  start: ['', '‹item›\n‹start›', '‹item›, ‹start›', '# a\n‹start›', '/* a */‹start›', '// "\n‹start›'],
  item: ['a = 1', '‹key› = ‹value›', '‹key› { ‹start› }', '‹key› ‹key› { ‹start› }'],
  key: ['key', 'ports', '"‹text›"', '__proto__'],
  value: [
    'true',
    '-0x1f',
    '1.5e3',
    '017',
    '"‹text›"',
    '[‹value›, ‹value›]',
    '[]',
    '{ ‹start› }',
    '<<EOF\n‹text›\n}\nEOF\n',
    '<<-EOF\n  /* ‹text›\n  EOF\n',
  ],
  text: hclText,
};

export const aclRules: Grammar = {
  start: ['‹rules›', '{‹fields›}'],
  rules: [
    'operator = "‹level›"',
    '‹block› "‹text›" { policy = "‹level›" }\n‹rules›',
    '‹block› { "‹text›" { ‹attributes› } }\n‹rules›',
    '# a\n‹rules›',
  ],
  attributes: ['policy = "‹level›"', 'intentions = "‹level›" ‹attributes›', 'policy = ["read"] ‹attributes›'],
  fields: ['"acl":"‹level›"', '"‹block›":‹named›', '"‹block›":‹named›,‹fields›'],
  named: ['{"policy":"‹level›"}', '{"‹text›":‹named›}', '[‹named›,‹named›]', 'null'],
  block: ['key', 'key_prefix', 'service', 'Node_Prefix', 'unknown'],
  level: ['read', 'write', 'deny', 'list', 'READ', ''],
  text: hclText,
};

export const cloudArguments: Grammar = {
  start: ['provider=aws', '‹start› ‹name›=‹value›', '‹start›  ‹name› = ‹value› '],
  name: ['tag_key', 'a-b', '__proto__'],
  value: ['a', '"a b"', raw`"a\"b"`, '', '"'],
};

const hostState =
  '{"node":{"id":"11111111-2222-4333-8444-555555555555","node":"h","address":‹field›,"taggedAddresses":null,"meta":null},"services":[‹services›],"checks":[]}';

export const hostRequest: Grammar = {
  ...json,
  start: [
    `{"datacenter":"dc1","generation":1,"token":"","missedMs":0,"home":"","id":"a","state":${hostState}}`,
    `{"id":"a","changes":${hostState.slice(0, -1)},"removedServices":[‹field›],"removedChecks":[]}}`,
    '{"id":‹value›,"changes":‹value›}',
    '{"id":"a","responses":[‹items›]}',
  ],
  field: ['"a"', '"b"', '‹value›'],
  services: ['', '‹service›', '‹service›,‹service›', '‹value›'],
  service: [
    '{"token":"","value":{"node":"h","id":‹field›,"service":"web","tags":[‹field›],"address":"","taggedAddresses":null,"port":1,"meta":null,"weights":{"passing":1,"warning":1},"enableTagOverride":false,"extra":‹extra›}}',
  ],
  extra: ['""', raw`"{\"Kind\":\"a\"}"`, raw`"{\"Proxy\":{\"Config\":[[1]]}}"`, '‹value›'],
};
