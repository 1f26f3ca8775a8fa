import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { expect, test } from '@jest/globals';
import { projectRoot } from '../support/agent-process.ts';

const root = projectRoot();
const pages = [
  'README.md',
  'CHANGELOG.md',
  'CONTRIBUTING.md',
  'SECURITY.md',
  ...readdirSync(join(root, 'docs')).map((name) => `docs/${name}`),
].filter((name) => name.endsWith('.md'));

test.each(pages)('the links of %s lead somewhere', (page) => {
  const links = [...textOf(page).matchAll(/\]\(([^)\s]+)\)/g)].map(([, to]) => to as string);
  const broken = links.filter((to) => !/^https?:/.test(to) && !leadsSomewhere(page, to));
  expect(broken).toEqual([]);
});

test.each(pages)('a link of %s that is named after a page leads to that page', (page) => {
  const links = [...textOf(page).matchAll(/\[([\w/-]+\.md)\]\(([^)#]+)/g)];
  const misnamed = links.filter(([, name = '', to = '']) => basename(name) !== basename(to));
  expect(misnamed.map(([link]) => link)).toEqual([]);
});

test('the README lists every page', () => {
  const readme = textOf('README.md');
  expect(pages.filter((page) => !readme.includes(`](${page})`))).toEqual(['README.md']);
});

function leadsSomewhere(from: string, to: string): boolean {
  const [path = '', heading] = to.split('#');
  const page = path === '' ? from : join(dirname(from), path);
  if (!existsSync(join(root, page))) return false;
  return heading === undefined || headingsOf(page).includes(heading);
}

/** The anchors that a page has for its headings, as Git hosts make them. */
function headingsOf(page: string): readonly string[] {
  return [...textOf(page).matchAll(/^#+ (.+)$/gm)].map(([, title = '']) =>
    title
      .toLowerCase()
      .replaceAll(/[^\p{L}\p{N} _-]/gu, '')
      .replaceAll(' ', '-'),
  );
}

/** The page without its blocks of code. */
function textOf(page: string): string {
  return readFileSync(join(root, page), 'utf8').replaceAll(/^```[\s\S]*?^```/gm, '');
}
