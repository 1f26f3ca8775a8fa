// Clients that go on reading and writing single keys beside what `npm run bench` measures. It runs in a process of its own, so
// that the answers that the bench receives do not keep it waiting. Each message from the parent ends a measurement; the reply has it.

import { Agent, request } from 'node:http';
import { median } from './percentiles.ts';

/** How long single requests took since the last message, in milliseconds. */
export interface Beside {
  readonly slowestGetMs: number;
  readonly medianPutMs: number;
}

const [, , port, putPath = ''] = process.argv;
const pauseMs = 5;
const gets: number[] = [];
const puts: number[] = [];
/** What has to be answered before the parent is told: so the figures have the requests that are under way. */
const awaited = new Set<'GET' | 'PUT'>();

process.on('message', () => awaited.add('GET').add('PUT'));
process.on('disconnect', () => process.exit());

void repeat('GET', '/v1/kv/beside/read', gets);
void repeat('PUT', putPath, puts);

function tell(): void {
  const beside: Beside = { slowestGetMs: Math.max(...gets), medianPutMs: median(puts) };
  gets.length = 0;
  puts.length = 0;
  process.send?.(beside);
}

async function repeat(method: 'GET' | 'PUT', path: string, took: number[]): Promise<void> {
  const agent = new Agent({ keepAlive: true });
  for (let count = 0; ; count++) {
    const began = performance.now();
    await new Promise<void>((resolve, reject) => {
      const asked = request({ host: '127.0.0.1', port, path, method, agent }, (response) => {
        response.resume().on('end', resolve).on('error', reject);
      });
      asked.on('error', reject);
      asked.end(method === 'PUT' ? `value ${count} of ${began}` : undefined);
    });
    took.push(performance.now() - began);
    if (awaited.delete(method) && awaited.size === 0) tell();
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
  }
}
