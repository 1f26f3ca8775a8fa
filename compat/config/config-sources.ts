import { readFile, readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { decodeText } from '../text/decode-text.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { err, ok, type Result } from '../../src/kernel/result.ts';
import { parseHcl } from './hcl.ts';
import type { ConfigProblem } from './problems.ts';

export type ConfigFormat = 'json' | 'hcl';

/** The text of a configuration file or of an `-hcl` flag. */
export interface ConfigSource {
  /** Its name in messages: the path as given, or `flags-0.hcl`. */
  readonly name: string;
  readonly format: ConfigFormat;
  readonly text: string;
}

export interface FoundSources {
  readonly sources: readonly ConfigSource[];
  readonly warnings: readonly string[];
  readonly problems: readonly ConfigProblem[];
}

const notUtf8 = 'illegal UTF-8 encoding (is it saved in a Windows code page? Save it as UTF-8)';

/**
 * Reads the files and directories of `-config-file` and `-config-dir` in the given order. In a directory, files that
 * end in `.json` or `.hcl` (with `format`, all files) are read by name; subdirectories are not. A file with
 * another extension is skipped with a warning, or with `isStrict` refused if it is itself one of the paths.
 */
export async function readSources(
  paths: readonly string[],
  format: ConfigFormat | undefined,
  isStrict = false,
): Promise<FoundSources> {
  const sources: ConfigSource[] = [];
  const warnings: string[] = [];
  const problems: ConfigProblem[] = [];
  for (const path of paths) {
    const found = await filesAt(path);
    if (!found.ok) {
      problems.push({ message: `config: Open failed on ${path}. ${found.error}`, source: path });
      continue;
    }
    for (const file of found.value) {
      const fileFormat = format ?? formatOf(file);
      if (fileFormat === undefined && isStrict && file === path) {
        const message = `file ${file} has unknown extension; must be .hcl or .json, or config format must be set`;
        problems.push({ message, source: file });
        continue;
      }
      if (fileFormat === undefined) {
        warnings.push(`skipping file ${file}, extension must be .hcl or .json, or config format must be set`);
        continue;
      }
      try {
        const { text, isValid } = decodeText(await readFile(file));
        if (!isValid && fileFormat === 'hcl') {
          problems.push({ message: `failed to parse ${file}: ${notUtf8}`, source: file });
          continue;
        }
        // Consul reads such JSON, with the same replacements.
        if (!isValid) warnings.push(`${file}: ${notUtf8}; U+FFFD stands for what could not be read`);
        sources.push({ name: file, format: fileFormat, text });
      } catch (error) {
        problems.push({ message: `config: Open failed on ${file}. ${reason(error, file)}`, source: file });
      }
    }
  }
  return { sources, warnings, problems };
}

async function filesAt(path: string): Promise<Result<readonly string[], string>> {
  try {
    if (!(await stat(path)).isDirectory()) return ok([path]);
    const names = (await readdir(path)).toSorted((a, b) => (a < b ? -1 : 1));
    const files: string[] = [];
    for (const name of names) {
      // `stat` follows links: directories mounted by Kubernetes contain links to the files.
      const file = join(path, name);
      if (!(await stat(file)).isDirectory()) files.push(file);
    }
    return ok(files);
  } catch (error) {
    return err(reason(error, path));
  }
}

function formatOf(file: string): ConfigFormat | undefined {
  if (file.endsWith('.json')) return 'json';
  return file.endsWith('.hcl') ? 'hcl' : undefined;
}

function reason(error: unknown, path: string): string {
  const code = (error as NodeJS.ErrnoException).code;
  if (code === 'ENOENT') return `open ${path}: no such file or directory`;
  if (code === 'EACCES' || code === 'EPERM') return `open ${path}: permission denied`;
  return errorText(error);
}

/** The parsed text; undefined if it is empty. The error does not contain the file's name. */
export function parseSource(source: ConfigSource): Result<unknown, string> {
  if (source.text === '') return ok(undefined);
  // As in HCL's own parser, a file that starts with a brace is JSON.
  if (source.format === 'hcl' && !source.text.trimStart().startsWith('{')) return parseHcl(source.text);
  try {
    const value: unknown = JSON.parse(
      source.format === 'hcl' ? withoutSpareCommas(source.text) : source.text,
    );
    if (typeof value === 'object' && value !== null && !Array.isArray(value)) return ok(value);
    return err('the file must hold one JSON object, in braces');
  } catch (error) {
    return err(errorText(error));
  }
}

/** HCL's parser of JSON takes a comma after the last entry of a list or object. A space keeps the positions in errors. */
function withoutSpareCommas(json: string): string {
  return json.replaceAll(/"[^"\\]*(?:\\.[^"\\]*)*"?|,(?=\s*[\]}])/g, (found) =>
    found === ',' ? ' ' : found,
  );
}
