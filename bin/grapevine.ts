#!/usr/bin/env node
import { compileCacheDirectory } from './compile-cache.ts';
import { refuseDebugger } from './no-debugger.ts';
import { oldNodeProblem } from './old-node.ts';

// Any Node must be able to read this file and what it imports, so they keep to the language of 2015.

const problem = oldNodeProblem(process.versions.node);
if (problem === undefined) {
  refuseDebugger();
  const directory = compileCacheDirectory(process.env, process.argv[1]);
  if (directory !== undefined) process.getBuiltinModule('node:module').enableCompileCache(directory);
  // Only now: the rest needs a newer Node to be loaded at all, and is what the cache is for.
  void import('../cli/run.ts').then(({ run }) => run(process.argv.slice(2)));
} else {
  import('./own-node.ts')
    .then(({ runWithOwnNode }) => runWithOwnNode())
    .catch(() => {
      console.error(problem);
      process.exitCode = 1;
    });
}
