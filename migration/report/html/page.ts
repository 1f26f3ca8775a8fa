import { createHash } from 'node:crypto';
import { escapeMarkup, html, visible, type Child } from './markup.ts';
import { script } from './script.ts';
import { style } from './style.ts';
import { diffContent } from './diff-html.ts';

/**
 * A whole page in one file. Its content security policy allows this style and this script alone, by their hashes: the page
 * fetches nothing, and a script that slipped through escaping would not run.
 */
export function page(title: string, body: Child): string {
  const policy = [
    "default-src 'none'",
    `style-src '${hashOf(style)}'`,
    `script-src '${hashOf(script)}'`,
    "base-uri 'none'",
    "form-action 'none'",
  ].join('; ');
  // Plain templates, since style and script must stay exactly as they were hashed.
  return [
    '<!doctype html>',
    '<html lang="en"><head><meta charset="utf-8">',
    `<meta http-equiv="Content-Security-Policy" content="${escapeMarkup(policy)}">`,
    '<meta name="viewport" content="width=device-width, initial-scale=1">',
    '<meta name="color-scheme" content="light dark">',
    `<title>${escapeMarkup(visible(title))}</title>`,
    `<style>${style}</style></head>`,
    `<body><main>${html`${body}`.toString()}</main>`,
    `<script>${script}</script></body></html>`,
    '',
  ].join('\n');
}

export function diffHtml(...compared: Parameters<typeof diffContent>): string {
  const { title, body } = diffContent(...compared);
  return page(title, body);
}

function hashOf(text: string): string {
  return `sha256-${createHash('sha256').update(text).digest('base64')}`;
}
