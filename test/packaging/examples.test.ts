import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { parseRules } from '../../compat/acl/rules.ts';
import { metricNames } from '../../compat/agent/metric-texts/all.ts';
import { parseSource, type ConfigFormat } from '../../compat/config/config-sources.ts';
import { decodeFragment } from '../../compat/config/decode-fragment.ts';
import { routeTable } from '../../compat/routes/table.ts';
import { defaultThresholds } from '../../migration/report/thresholds.ts';
import { keyTexts } from '../../scripts/configuration-texts.ts';
import { projectRoot } from '../support/agent-process.ts';
import { currentPages } from '../support/manual.ts';
import { describeNeeding } from '../support/tools.ts';
import { fragmentSchema } from '../../compat/config/config-schema.ts';
import { keysOf } from '../../compat/config/schema-keys.ts';

const root = projectRoot();
const pages = currentPages().map((name) => ({ name, text: readFileSync(join(root, name), 'utf8') }));

/** What `problemOf` says of each thing that `pattern` finds in a page, named with its page. */
function problems(
  pattern: RegExp,
  problemOf: (match: readonly string[]) => string | undefined,
  among = pages,
): { readonly found: number; readonly problems: readonly string[] } {
  const matches = among.flatMap(({ name, text }) =>
    [...text.matchAll(pattern)].map((match) => ({ name, match })),
  );
  return {
    found: matches.length,
    problems: matches.flatMap(({ name, match }) => {
      const problem = problemOf(match);
      return problem === undefined ? [] : [`${name}: ${problem}`];
    }),
  };
}

function configProblem(content: string, format: ConfigFormat): string | undefined {
  const parsed = parseSource({ name: 'printed', text: content, format });
  if (!parsed.ok) return parsed.error;
  const decoded = decodeFragment(parsed.value, 'printed');
  return [...decoded.problems.map(({ message }) => message), ...decoded.ignoredKeys][0];
}

test('every configuration of a gateway, and every policy, is taken as it is printed', () => {
  // These two configure other programs.
  const own = pages.filter(({ name }) => !/clients|compatibility/.test(name));
  const blocks = problems(
    /^ *```hcl\n([\s\S]*?)^ *```/gm,
    ([, block = '']) => {
      const policy = parseRules(block);
      return policy.ok ? undefined : configProblem(block, 'hcl');
    },
    own,
  );
  expect(blocks.found).toBeGreaterThan(4);
  expect(blocks.problems).toEqual([]);
  const inline = problems(/`([a-z_]+ \{[^`…]+\})`/g, ([, text = '']) => configProblem(text, 'hcl'), own);
  expect(inline.found).toBeGreaterThan(5);
  expect(inline.problems).toEqual([]);
});

test('every path of the HTTP API that the documents name is an endpoint', () => {
  const known = (path: string) =>
    routeTable.some(
      (route) =>
        route.path === path ||
        route.path.startsWith(`${path}/`) ||
        (route.path.endsWith('/') && path.startsWith(route.path)),
    );
  const named = problems(/\/v1\/[a-z][a-z/-]*/g, ([path = '']) =>
    known(path.replace(/\/$/, '')) ? undefined : path,
  );
  expect(named.found).toBeGreaterThan(200);
  expect(named.problems).toEqual([]);
});

// As `grapevine_quarantined` or `grapevine.origin.age_ms`; with one dot alone it may as well be a file or a key.
test('every metric that the documents name is counted', () => {
  const keys = keysOf(fragmentSchema).map(({ name }) => name);
  const known = new Set([...metricNames(), ...keys].map((name) => name.replaceAll('.', '_')));
  const named = problems(/\bgrapevine(?:_|\.[a-z_]+\.)[a-z_.]*[a-z]/g, ([name = '']) =>
    known.has(name.replaceAll('.', '_')) ? undefined : name,
  );
  expect(named.found).toBeGreaterThan(100);
  expect(named.problems).toEqual([]);
});

describeNeeding(['git'], 'in a clone', () => {
  test('every file and script of the project that the documents name is there', () => {
    const files = execFileSync('git', ['ls-files', '--cached', '--others', '--exclude-standard'], {
      cwd: root,
      encoding: 'utf8',
    }).split('\n');
    const paths = problems(
      /`((?:src|compat|migration|daemon|cli|bin|ui|test|bench|scripts|deploy)\/[a-zA-Z0-9_./-]+)`/g,
      ([, path = '']) =>
        files.some((file) => file === path || file.startsWith(`${path.replace(/\/$/, '')}/`))
          ? undefined
          : path,
    );
    expect(paths.found).toBeGreaterThan(30);
    expect(paths.problems).toEqual([]);
    const { scripts } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as {
      scripts: Record<string, string>;
    };
    const named = problems(/npm run ([a-z:-]+)/g, ([, name = '']) =>
      scripts[name] === undefined ? name : undefined,
    );
    expect(named.found).toBeGreaterThan(10);
    expect(named.problems).toEqual([]);
  });

  test('every refusal that the page of the swap quotes is in its code', () => {
    const folders = ['migration/swap', 'daemon/swap', 'bin/consul-unit.sh'];
    const code = execFileSync('git', ['grep', '-h', '', '--', ...folders], { cwd: root, encoding: 'utf8' });
    const rows = problems(
      /^\| `(.+)` \| (?:error|loss) \|/gm,
      ([, quotes = '']) => quotes.split(/`, `| … /).find((quote) => !code.includes(quote)),
      pages.filter(({ name }) => name === 'docs/swap-refusals.md'),
    );
    expect(rows.found).toBeGreaterThan(50);
    expect(rows.problems).toEqual([]);
  });

  test('every environment variable that the documents name is read somewhere', () => {
    const code = execFileSync(
      'git',
      ['grep', '-hoE', '(GRAPEVINE|CONSUL)_[A-Z_]+', '--', '*.ts', '*.js', '*.sh'],
      {
        cwd: root,
        encoding: 'utf8',
      },
    );
    const known = new Set(code.split('\n'));
    const named = problems(/\b(?:GRAPEVINE|CONSUL)_[A-Z_]+/g, ([name = '']) =>
      known.has(name) ? undefined : name,
    );
    expect(named.found).toBeGreaterThan(10);
    expect(named.problems).toEqual([]);
  });
});

const units: Readonly<Record<string, number>> = {
  '': 1,
  '%': 0.01,
  ppm: 1e-6,
  KiB: 1024,
  MiB: 1024 ** 2,
  ms: 1,
  s: 1000,
  m: 60_000,
  min: 60_000,
  h: 3_600_000,
};

function amountOf(number = '', unit = ''): number {
  return Number((Number(number) * (units[unit] ?? NaN)).toPrecision(10));
}

test('a figure in brackets behind a key of the configuration or of the thresholds is its default', () => {
  const defaults: readonly (readonly [string, unknown])[] = [
    ...Object.entries({ ...defaultThresholds.gate, ...defaultThresholds.diff }),
    ...Object.entries(keyTexts).flatMap(([key, [, byDefault]]) => {
      const [, number, unit] = /^`([\d.]+)([a-z]*)`/.exec(byDefault) ?? [];
      return number === undefined ? [] : [[key, amountOf(number, unit)] as const];
    }),
  ];
  let compared = 0;
  const named = problems(/`([\w.]+)`\s\(([\d.]+) ?([\w%]*)[);]/g, ([text, key, number, unit]) => {
    const known = defaults.filter(([name]) => `.${name}`.endsWith(`.${key}`));
    if (known.length === 0) return undefined;
    compared += 1;
    return known.some(([, value]) => value === amountOf(number, unit)) ? undefined : text;
  });
  expect(compared).toBeGreaterThan(25);
  expect(named.problems).toEqual([]);
});
