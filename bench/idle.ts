import { fork } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { startGateway } from '../test/support/gateway-process.ts';
import { consulVersion, startRealConsul } from '../test/support/real-consul.ts';
import { fillForBench } from './fill.ts';
import { residentMib } from './memory.ts';
import { fill } from './migration/keys.ts';

// The memory of a server that was started on its data and has had no client since. Consul keeps all keys in memory, a gateway on disk.

const restMs = 3000;
const mib = (pid = 0): string => `${residentMib(pid).toFixed(0)} MiB`;

// Waiting for an agent's end does not keep this process alive.
const alive = setInterval(() => undefined, 60_000);
console.log(
  `\n| resident memory after a restart | gateway | Consul ${consulVersion()} |\n| --- | --- | --- |`,
);
for (const keys of [0, 10_000, 30_000, 100_000]) {
  const agents = [await startGateway(), await startRealConsul()];
  for (const agent of agents) {
    await fill(agent.url, keys);
    await agent.restart();
  }
  await sleep(restMs);
  console.log(
    `| ${[`${keys.toLocaleString('en')} keys`, ...agents.map(({ pid }) => mib(pid))].join(' | ')} |`,
  );
  await Promise.all(agents.map((agent) => agent.stop()));
}

const bare = fork(`${import.meta.dirname}/bare-server.mjs`, { execArgv: [] });
const [port] = (await once(bare, 'message')) as [number];
await fillForBench(`http://127.0.0.1:${port}`);
console.log(
  `\nA bare server of Node and SQLite takes ${mib(bare.pid)} with the data of the row "resident memory, idle".`,
);
bare.disconnect();
clearInterval(alive);
