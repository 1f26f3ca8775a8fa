import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Command } from 'commander';
import { parsers, type Parser } from '../../test/fuzz/parsers.ts';
import { searchGrowth } from './growth.ts';
import type { Measured } from './measure.ts';
import { worstInputs } from './worst-inputs.ts';

const { only, search, seed } = new Command('parsers')
  .description(
    'Feeds each parser its worst known inputs, and prints the longest stall and the peak of memory. Needs Linux.',
  )
  .option('--only <text>', 'only the parsers whose name contains this', '')
  .option(
    '--search <n>',
    'instead, try so many long inputs of each parser, and fail if a cost grows faster than its input',
  )
  .option('--seed <n>', 'of the search', '1')
  .parse()
  .opts<{ only: string; search?: string; seed: string }>();

const MiB = 1024 * 1024;
/** The goal for memory applies from this size on: below it, the garbage collector's young space decides. */
const largeBytes = 3 * MiB;

function printRow(...cells: readonly string[]): void {
  console.log(`| ${cells.join(' | ')} |`);
}

function size(bytes: number): string {
  return bytes < MiB ? `${Math.ceil(bytes / 1024)} KiB` : `${(bytes / MiB).toFixed(1)} MiB`;
}

function measureWorst(file: string): void {
  printRow('parser', 'input', 'size', 'stall', 'memory', 'goals', 'result');
  printRow(...Array<string>(7).fill('---'));
  for (const [target, what, make] of worstInputs.filter(([name]) => name.includes(only))) {
    const input = Buffer.from(make());
    writeFileSync(file, input);
    const printed = execFileSync(process.execPath, ['--expose-gc', 'bench/parsers/measure.ts', target, file]);
    const { stallMs, memoryBytes, outcome } = JSON.parse(printed.toString()) as Measured;
    const missed = [
      ...(stallMs > 100 ? ['above 100 ms'] : []),
      ...(memoryBytes > 10 * Math.max(input.length, largeBytes) ? ['above ten times its size'] : []),
    ];
    const figures = [size(input.length), `${stallMs.toFixed(0)} ms`, size(memoryBytes)];
    printRow(target, what, ...figures, missed.join(', ') || 'reached', JSON.stringify(outcome));
  }
}

if (search === undefined) {
  const directory = mkdtempSync(join(tmpdir(), 'grapevine-parsers-'));
  try {
    measureWorst(join(directory, 'input'));
  } finally {
    rmSync(directory, { recursive: true });
  }
} else {
  printRow('parser', 'inputs', 'size', 'longest stall', 'growth', 'its repeated parts');
  printRow(...Array<string>(6).fill('---'));
  for (const [name, parser] of Object.entries<Parser>(parsers).filter(([each]) => each.includes(only))) {
    const count = Math.ceil(Number(search) / (parser.slowness ?? 1));
    const { pump, bytes, stallMs, isTooSteep } = await searchGrowth(parser, Number(seed), count);
    const parts = JSON.stringify(
      (isTooSteep ? pump : [pump[1], pump[3]]).map((part) => part.toString('latin1').slice(-200)),
    );
    printRow(
      name,
      String(count),
      size(bytes),
      `${stallMs.toFixed(0)} ms`,
      isTooSteep ? 'TOO STEEP' : 'linear',
      parts,
    );
    if (isTooSteep) process.exitCode = 1;
  }
}
