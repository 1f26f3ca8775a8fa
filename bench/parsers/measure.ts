import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { catalogRoutes } from '../../compat/routes/catalog/catalog.ts';
import { kvRoutes } from '../../compat/routes/kv/kv.ts';
import { ok } from '../../src/kernel/result.ts';
import { HttpFixture } from '../../test/compat/http/http-fixture.ts';
import { parsers, type Outcome } from '../../test/fuzz/parsers.ts';
import { longestStall } from './stall.ts';
import type { Target } from './worst-inputs.ts';

// Parses one file in a process of its own, so that the peak of memory is that of this input. Prints `Measured` as JSON.

export interface Measured {
  readonly stallMs: number;
  readonly memoryBytes: number;
  readonly outcome: string;
}

const [target, file] = process.argv.slice(2) as [Target, string];
const input = readFileSync(file);
const run = target === 'HTTP server' ? await server() : parsers[target].run;

async function server(): Promise<(bytes: Buffer) => Promise<Outcome>> {
  const { port } = await new HttpFixture({ routes: [...kvRoutes, ...catalogRoutes] }).open();
  return async (bytes) => {
    const socket = connect(port, '127.0.0.1').resume();
    socket.write(bytes);
    await once(socket, 'close');
    return ok(undefined);
  };
}

function memory(field: 'VmRSS' | 'VmHWM'): number {
  return (
    1024 * Number(new RegExp(`${field}:\\s+(\\d+)`).exec(readFileSync('/proc/self/status', 'utf8'))?.[1])
  );
}

globalThis.gc?.();
// Resets the peak.
writeFileSync('/proc/self/clear_refs', '5');
const before = memory('VmRSS');
const { stallMs, value } = await longestStall(() => run(input));
const measured: Measured = {
  stallMs,
  memoryBytes: memory('VmHWM') - before,
  outcome: value.ok ? 'read' : value.error.slice(-60),
};
process.stdout.write(JSON.stringify(measured), () => process.exit(0));
