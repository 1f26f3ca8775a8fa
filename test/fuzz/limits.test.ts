import { Readable } from 'node:stream';
import { gzipSync } from 'node:zlib';
import { describe, expect, test } from '@jest/globals';
import { translateRules } from '../../compat/acl/translate-rules.ts';
import { eventProblem } from '../../compat/events/user-event.ts';
import { decodeDefinition, definitionProblem } from '../../compat/prepared-query/definition.ts';
import { compileTemplate } from '../../compat/prepared-query/template.ts';
import { readArchive } from '../../compat/snapshot/archive-reader.ts';
import { GoFields, type JsonObject } from '../../compat/wire/go-json.ts';
import { showCommand } from '../../migration/report/command.ts';
import { firstProblems } from '../../migration/report/first-problems.ts';
import { reportModel } from '../../migration/report/model.ts';
import type { PreparedQueryValue } from '../../src/state/values.ts';
import { archiveFiles, parsers, tarOf, type Parser } from './parsers.ts';
import { fullReport } from './reports.ts';

// Inputs that once stopped a gateway or a command, and their neighbours that must still be accepted.

async function errorOf(name: keyof typeof parsers, input: string): Promise<string | undefined> {
  const outcome = await (parsers[name] as Parser).run(Buffer.from(input));
  return outcome.ok ? undefined : outcome.error;
}

describe('a regular expression', () => {
  const wideRanges = (count: number): string => `(?i)[${'B-\u{1e942}'.repeat(count)}]`;
  const tooWide = /is too large: it has too many Unicode classes, or too wide ranges that ignore case$/;

  test.each([
    ['in one class', `Node.Node matches \`${wideRanges(2000)}\``],
    ['as escapes', `Node.Node matches \`(?si:[${String.raw`\x42-\x{1e942}`.repeat(9)}])\``],
    [
      'in several expressions',
      Array(9)
        .fill(`Node.Node matches \`${wideRanges(1)}\``)
        .join(' or '),
    ],
    ['as tables', `Node.Node matches \`[${String.raw`\pL`.repeat(100)}]\``],
  ])('of a filter is refused for wide ranges %s', async (_, filter) => {
    expect(await errorOf('filter', filter)).toMatch(tooWide);
  });

  test('of an event is refused for wide ranges', () => {
    const event = {
      name: 'a',
      payload: new Uint8Array(),
      nodeFilter: wideRanges(70),
      serviceFilter: '',
      tagFilter: '',
    };
    expect(eventProblem(event)).toMatch(tooWide);
  });

  test.each([
    String.raw`(?i)^[a-zа-я\x{4e00}-\x{9fa5}\p{Greek}]+$`,
    String.raw`^[\pL\pN_-]{1,255}$`,
    String.raw`(?i)[\x{80}-\x{10ffff}]`,
    `^(${Array(30).fill('[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{12}').join('|')})$`,
    `^(${Array.from({ length: 500 }, (_, n) => `web-node-${n}`).join('|')})$`,
  ])('that people write is accepted: %#', async (pattern) => {
    expect(await errorOf('regular expression', pattern)).toBeUndefined();
  });
});

describe('a query template', () => {
  function query(service: JsonObject, regexp = ''): PreparedQueryValue {
    const definition = {
      Name: 'q',
      Template: { Type: 'name_prefix_match', Regexp: regexp },
      Service: service,
    };
    return decodeDefinition(new GoFields(definition, 'structs.PreparedQuery'), '');
  }

  function rendered(service: string, name: string, regexp = ''): string {
    const template = compileTemplate(query({ Service: service }, regexp));
    const result = template.ok ? template.value.render(name) : template;
    return result.ok ? result.value.service.service : result.error;
  }

  test('of 20,000 lines is rendered, and names the line of an error', () => {
    const lines = '${name.full}\n'.repeat(20_000);
    expect(rendered(lines, 'q1')).toBe('q1\n'.repeat(20_000));
    expect(rendered(`${lines} \${other}`, 'q1').slice(-60)).toMatch(
      /: 20001:4: unknown variable accessed: other$/,
    );
  });

  test('with a sum of 40,000 terms is evaluated without recursion', () => {
    expect(rendered(`\${1${'+1'.repeat(39_999)}}`, 'q')).toBe('40000');
  });

  test('cannot repeat a long name without end', () => {
    expect(rendered('${name.full}'.repeat(2000), 'q'.repeat(500_000)).slice(-60)).toMatch(
      /insert more than 1 MiB$/,
    );
  });

  test('does not match its regular expression against a long name', () => {
    expect(rendered('${match(1)}', 'q'.repeat(513), '(q*)')).toMatch(
      /^the name has more than 512 characters/,
    );
  });

  test('is refused if its texts are too long together', () => {
    const tags = Array<string>(6).fill('${name.full}'.padEnd(100_000));
    expect(definitionProblem(query({ Service: 'a', Tags: tags }))).toMatch(/524288 characters together$/);
  });
});

test.each([`{{ ${'('.repeat(8000)} }}`, '{{ if 1 }}'.repeat(800)])(
  'a deeply nested address template is refused: %#',
  async (template) => {
    expect((await errorOf('address template', template))?.slice(-50)).toMatch(
      /nested more than 100 levels deep$/,
    );
  },
);

test('a long address template is refused', async () => {
  expect((await errorOf('address template', `{{ . ${'|'.repeat(60_000)} }}`))?.slice(-50)).toMatch(
    /more than 8192 characters$/,
  );
});

describe('ACL rules', () => {
  test('in JSON that is both deep and wide are refused', async () => {
    const wide = Array.from({ length: 20_000 }, (_, n) => `"${n}":{}`).join(',');
    expect(await errorOf('ACL rules', `${'{"a":'.repeat(98)}{${wide}${'}'.repeat(99)}`)).toMatch(
      /more than \d+ labels$/,
    );
  });

  test('of the legacy kind are translated with braces inside a heredoc', () => {
    expect(translateRules('key "a" { policy = <<E\n}}}\nE\n}')).toEqual({
      ok: true,
      value: 'key_prefix "a" {\n  policy = <<E\n}}}\nE\n}',
    });
  });
});

describe('a bad archive', () => {
  const files = archiveFiles('a'.repeat(300_000));

  async function problemOf(archive: Iterable<Buffer> | AsyncIterable<Buffer>): Promise<string> {
    const read = await readArchive(Readable.from(archive), undefined);
    return read.ok ? 'none' : read.error;
  }

  test.each([
    ['unexpected file "other" in snapshot', [['other', 'a'] as const, ...files]],
    ['meta.json is twice in the snapshot', [...files.slice(0, 1), ...files]],
    ['meta.json is too large', [['meta.json', ' '.repeat(2_000_000)] as const]],
    ['failed to read snapshot file: meta.json is missing', files.slice(1)],
  ])('says: %s', async (problem, entries) => {
    expect(await problemOf([gzipSync(await tarOf(entries))])).toBe(problem);
  });

  test('says whether its compression or its content is cut off', async () => {
    const tar = await tarOf(files);
    expect(await problemOf([gzipSync(tar).subarray(0, 300)])).toBe(
      'failed to decompress snapshot: unexpected EOF',
    );
    expect(await problemOf([gzipSync(tar.subarray(0, 100_000))])).toBe(
      'failed to read snapshot file: Unexpected end of data',
    );
  });

  test('says that its transfer broke off', async () => {
    const upload = new Readable({ read: () => upload.destroy() });
    expect(await problemOf(upload)).toBe('failed to read snapshot file: its transfer broke off');
  });
});

describe('a report', () => {
  test('of nothing but empty objects is refused before it is parsed', async () => {
    const crafted = `{"schema":"readconsistency/1","samples":[${'{},'.repeat(1_000_000)}{}]}`;
    expect(await errorOf('report', crafted)).toMatch(/^it has more than 500000 values in \d+ characters/);
  });

  test('of many small objects is refused before it is parsed', async () => {
    const crafted = `[${'{"a":1},'.padEnd(20).repeat(510_000)}{}]`;
    expect(await errorOf('report', crafted)).toMatch(/^it has more than 500000 objects in \d+ characters/);
  });

  test('is examined only up to its first problems', () => {
    let examined = 0;
    const sample = {
      get outcome() {
        return (examined += 1);
      },
    };
    const report = {
      ...(JSON.parse(fullReport) as object),
      samples: Array.from({ length: 1000 }, () => sample),
    };
    expect(firstProblems(reportModel, report, 4)).toHaveLength(4);
    expect(examined).toBe(1);
  });

  test('on standard input is not read without end', async () => {
    const said: string[] = [];
    const spaces = Buffer.alloc(16 * 1024 * 1024, ' ');
    const stdin = () =>
      new Readable({
        read() {
          this.push(spaces);
        },
      });
    const host = {
      print: () => undefined,
      complain: (line: string) => void said.push(line),
      wallMs: () => 0,
      stdin,
    };
    expect(await showCommand('-', {}, host)).toBe(2);
    expect(said).toEqual(['standard input: it is longer than 268435456 bytes, which no report is']);
  });
});
