import { readFileSync, writeFileSync } from 'node:fs';
import { format } from 'oxfmt';

const { printWidth } = JSON.parse(readFileSync('.oxfmtrc.json', 'utf8')) as { printWidth: number };

/** Writes a generated page as the formatter would. With `--check` it writes nothing, and fails when the page is out of date. */
export async function writePage(file: string, text: string): Promise<void> {
  // The formatter would pad every cell to the longest of its column, which has hundreds of characters here.
  const unpadded = text.replaceAll('\n\n|', '\n\n<!-- prettier-ignore -->\n|');
  const { code } = await format(file, unpadded, {
    printWidth,
    proseWrap: 'always',
    embeddedLanguageFormatting: 'off',
  });
  if (!process.argv.includes('--check')) writeFileSync(file, code);
  else if (readFileSync(file, 'utf8') !== code) {
    console.error(`${file} is out of date: run "npm run docs"`);
    process.exitCode = 1;
  }
}
