import { existsSync, readFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { expect, test } from '@jest/globals';
import { projectRoot } from '../support/agent-process.ts';
import { developmentPages, usersPages } from '../support/manual.ts';

const root = projectRoot();
const pages = [...usersPages(), 'CONTRIBUTING.md', ...developmentPages()];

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

test('the README lists every page for users, and CONTRIBUTING.md every other page', () => {
  const unlisted = (index: string, listed: readonly string[]) =>
    listed.filter((page) => !textOf(index).includes(`](${page})`));
  expect(unlisted('README.md', [...usersPages(), 'CONTRIBUTING.md'])).toEqual(['README.md']);
  expect(unlisted('CONTRIBUTING.md', developmentPages())).toEqual([]);
});

test('the pages for users have at most 45,000 words together, as `wc -w` counts them', () => {
  const words = usersPages().flatMap((page) => readFileSync(join(root, page), 'utf8').match(/\S+/g) ?? []);
  expect(words.length).toBeLessThanOrEqual(45_000);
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
