import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

// Checks that a folder of `compat` or `migration` imports values only from folders that are named before it. Types are free.
// dependency-cruiser has the other rules; with its parser for this TypeScript it cannot tell types from values.

const order: Readonly<Record<string, string>> = {
  compat:
    'wire text filter watch events connections cloud-join proxy prepared-query checks config client fleet agent acl light incident routes http dns snapshot sharing host',
  migration:
    'ports consul terminal calls report zones acl reverse replication fleet locks dual-write once gates hosts snapshots swap init routing steps operators assess',
};

/** The files that may import upwards all the same, and what. */
const exceptions: Readonly<Record<string, RegExp>> = {
  // A health check's definition is the same in a registration of the catalog and at an agent.
  'compat/wire/catalog-decode.ts': /^compat\/checks\/health-definition/,
  // It needs the caller who may do everything, and `acl` asks other datacenters through it.
  'compat/fleet/other-datacenter.ts': /^compat\/acl\/access-control/,
  // The one table of all calls validates them with schemas that stand beside their data.
  'migration/calls/table.ts': /^migration\/(acl|report)\//,
  // A key and its lock reach Consul in one transaction.
  'migration/reverse/keys/rule-reverse-replication.ts': /^migration\/locks\/source-locks/,
};

/** The files of this project from which a file imports values. */
function valueImports(file: string): readonly string[] {
  const imports = /^import (?!type )(?:([^;']*) from )?'(\.[^']*)'|(?<!typeof )import\('(\.[^']*)'\)/gm;
  return [...readFileSync(file, 'utf8').matchAll(imports)]
    .filter(([, names = '']) => !/^\{(\s*type [\w ]+,?)+\s*\}$/.test(names))
    .map(([, , atStart, onDemand]) => join(dirname(file), atStart ?? onDemand ?? ''));
}

function problemsOf(top: string, folders: readonly string[]): readonly string[] {
  const folderOf = (file: string): string | undefined => new RegExp(`^${top}/([^/]+)/`).exec(file)?.[1];
  return readdirSync(top, { recursive: true, encoding: 'utf8' })
    .map((name) => join(top, name))
    .flatMap((file) => {
      const folder = folderOf(file);
      if (folder === undefined || !file.endsWith('.ts')) return [];
      if (!folders.includes(folder)) return [`${file}: give the folder a place in scripts/folder-order.ts`];
      const higher = folders.slice(folders.indexOf(folder) + 1);
      return valueImports(file)
        .filter((target) => higher.includes(folderOf(target) ?? '') && !exceptions[file]?.test(target))
        .map(
          (target) => `${file} imports ${target}, which is higher in the order: move that declaration down`,
        );
    });
}

const problems = Object.entries(order).flatMap(([top, folders]) => problemsOf(top, folders.split(' ')));
for (const problem of problems) console.error(problem);
if (problems.length > 0) process.exitCode = 1;
