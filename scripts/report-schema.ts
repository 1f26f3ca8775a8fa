import { readFileSync, writeFileSync } from 'node:fs';
import { publishedSchemas } from '../migration/report/json-schema.ts';

// Writes docs/report-schema from the definition of reports. With `--check` it writes nothing, and fails when a file is out of
// date.

const check = process.argv.includes('--check');
for (const [name, schema] of Object.entries(publishedSchemas())) {
  const path = new URL(`../docs/report-schema/${name}`, import.meta.url);
  const text = `${JSON.stringify(schema, null, 2)}\n`;
  if (!check) {
    writeFileSync(path, text);
  } else if (JSON.stringify(JSON.parse(readFileSync(path, 'utf8'))) !== JSON.stringify(schema)) {
    console.error(`docs/report-schema/${name} is out of date: run "npm run docs"`);
    process.exitCode = 1;
  }
}
