import { err, ok, type Result } from '../../src/kernel/result.ts';
import { HclScanner } from '../config/hcl-tokens.ts';
import { parseHclTree } from '../config/hcl.ts';
import { lengthProblem } from './rules.ts';

/** The resources of Consul's legacy ACLs for which a rule covered every name with that prefix. */
const prefixed = new Set(['agent', 'event', 'key', 'node', 'query', 'service', 'session']);

/**
 * Rewrites rules of Consul's first ACLs as rules of today, which name a prefix by `key_prefix`. The text is laid out as Consul
 * does it: two spaces, a blank line between blocks, comments kept.
 */
export function translateRules(text: string): Result<string, string> {
  const tooLong = lengthProblem(text);
  const parsed = tooLong === undefined ? parseHclTree(text) : err(tooLong);
  if (!parsed.ok) return err(`Failed to parse rules: ${parsed.error}`);
  const lines: string[] = [];
  let line: string[] = [];
  let depth = 0;
  const end = (): void => {
    if (line.length > 0) lines.push('  '.repeat(depth) + line.join(' '));
    line = [];
  };
  let isAfterComment = false;
  const begin = (): void => {
    if (depth === 0 && line.length === 0 && lines.length > 0 && !isAfterComment) lines.push('');
  };
  const scanner = new HclScanner(text, (comment) => {
    begin();
    end();
    lines.push('  '.repeat(depth) + comment.trimEnd());
    isAfterComment = true;
  });
  for (
    let token = scanner.next(), before = token;
    token.kind !== 'end';
    before = token, token = scanner.next()
  ) {
    begin();
    isAfterComment = false;
    if (token.kind === '{') {
      line.push('{');
      end();
      depth += 1;
    } else if (token.kind === '}') {
      end();
      depth -= 1;
      lines.push(`${'  '.repeat(depth)}}`);
    } else if (token.kind !== ',') {
      const isKind = depth === 0 && line.length === 0 && prefixed.has(token.text);
      line.push(isKind ? `${token.text}_prefix` : text.slice(token.at, scanner.end));
      // A value ends its line.
      if (before.kind === '=') end();
    }
  }
  end();
  return ok(lines.join('\n'));
}
