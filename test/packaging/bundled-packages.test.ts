import { afterAll, expect, test } from '@jest/globals';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { bundledPackages, cycloneDx } from '../../scripts/bundled-packages.ts';

const root = mkdtempSync(join(tmpdir(), 'grapevine-test-bundled-'));
afterAll(() => rmSync(root, { recursive: true }));

/** Writes a package below node_modules, and returns the path of a module in it. */
function installed(place: string, manifest: object, files: Readonly<Record<string, string>>): string {
  const directory = join(root, 'node_modules', place);
  mkdirSync(directory, { recursive: true });
  const all = { ...files, 'package.json': JSON.stringify({ version: '1.0.0', ...manifest }) };
  for (const [name, text] of Object.entries(all)) writeFileSync(join(directory, name), text);
  return join(directory, 'lib/index.js');
}

test('the bill of materials has each bundled version of a package once, and nothing of our own', () => {
  const [manifest, files] = [{ name: '@scope/a', license: 'MIT' }, { LICENSE: 'text' }];
  const modules = [
    installed('@scope/a', manifest, files),
    installed('b/node_modules/@scope/a', manifest, files),
    installed('c/node_modules/@scope/a', { ...manifest, version: '2.0.0' }, files),
    join(root, 'src/own.ts'),
  ];
  expect(cycloneDx(bundledPackages(modules))).toMatchObject({
    bomFormat: 'CycloneDX',
    metadata: { component: { name: 'grapevine' } },
    components: [
      { name: '@scope/a', purl: 'pkg:npm/%40scope/a@1.0.0', licenses: [{ expression: 'MIT' }] },
      { name: '@scope/a', purl: 'pkg:npm/%40scope/a@2.0.0' },
    ],
  });
});

test.each([
  ['no-file', 'MIT', {}],
  ['empty-file', 'MIT', { LICENSE: '\n' }],
  ['only-named-in-readme', 'MIT', { 'README.md': '## License\n\nMIT' }],
  ['undeclared', undefined, { LICENSE: 'text' }],
])('a package without a licence text fails the build: %s', (name, license, files) => {
  expect(() => bundledPackages([installed(name, { name, license }, files)])).toThrow(
    `cannot bundle ${name} 1.0.0`,
  );
});
