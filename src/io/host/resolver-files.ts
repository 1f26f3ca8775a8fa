import { readFileSync, statSync } from 'node:fs';
import { isIP } from 'node:net';
import { hostname } from 'node:os';

// The files that configure the system's resolver.

export interface ResolvConf {
  readonly search: readonly string[];
  readonly ndots: number;
  readonly timeoutMs: number;
  readonly attempts: number;
}

/** Returns a reader that parses the file again after it has changed. A file that cannot be read is empty. */
export function parsedFile<T>(path: string, parse: (lines: readonly (readonly string[])[]) => T): () => T {
  let kept: { readonly version: string; readonly value: T } | undefined;
  return () => {
    try {
      const { ino, size, ctimeMs } = statSync(path);
      const version = `${ino} ${size} ${ctimeMs}`;
      if (kept?.version !== version)
        kept = { version, value: parse(readFileSync(path, 'utf8').split('\n').map(wordsOf)) };
      return kept.value;
    } catch {
      return parse([]);
    }
  };
}

const wordsOf = (line: string): readonly string[] => line.replace(/[#;].*/, '').match(/\S+/g) ?? [];

/** Addresses by name, in lower case. */
export function parseHosts(lines: readonly (readonly string[])[]): ReadonlyMap<string, readonly string[]> {
  const hosts = new Map<string, readonly string[]>();
  for (const [address = '', ...names] of lines) {
    if (isIP(address) === 0) continue;
    for (const name of names.map((each) => each.toLowerCase()))
      hosts.set(name, [...(hosts.get(name) ?? []), address]);
  }
  return hosts;
}

export function parseResolvConf(lines: readonly (readonly string[])[]): ResolvConf {
  const { LOCALDOMAIN, RES_OPTIONS = '' } = process.env;
  const options = [...lines.filter(([key]) => key === 'options').flat(), ...wordsOf(RES_OPTIONS)];
  const option = (name: string, byDefault: number): number =>
    Number(
      options.findLast((each) => new RegExp(`^${name}:\\d\\d?$`).test(each))?.split(':')[1] ?? byDefault,
    );
  const listed = lines.findLast(([key]) => key === 'search' || key === 'domain')?.slice(1);
  const search =
    LOCALDOMAIN === undefined
      ? (listed ?? wordsOf(hostname().replace(/^[^.]*\.?/, '')))
      : wordsOf(LOCALDOMAIN);
  return {
    search: search.filter((domain) => domain !== '.'),
    ndots: option('ndots', 1),
    timeoutMs: 1000 * (option('timeout', 5) || 1),
    attempts: option('attempts', 2) || 1,
  };
}

/** Whether nsswitch.conf has the hosts file and DNS in the usual order. systemd's `resolve` reads both. */
export function hasUsualOrder(lines: readonly (readonly string[])[]): boolean {
  const sources = lines.find(([key]) => key === 'hosts:') ?? ['files', 'dns'];
  return /^(files dns|(files )?resolve)/.test(
    sources.filter((each) => /^(files|dns|resolve|ldap|nis|sss)$/.test(each)).join(' '),
  );
}
