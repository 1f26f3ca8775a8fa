import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { eventually, ReferenceFleet } from '../../../test/support/reference/fleet.ts';
import type { Machine, Region } from '../../../test/support/reference/machine.ts';
import { Network } from '../network.ts';
import { type Operation, operationsAt } from './operations.ts';

// The drill against one system, in namespaces that run.ts has made: `perform.ts SYSTEM DIRECTORY`. It writes cells.json and the
// logs into the directory. Its processes end with the namespaces.

/** What one fault did to one operation. */
export interface Cell {
  readonly fault: string;
  readonly operation: string;
  readonly mayFail: boolean;
  readonly failures: readonly string[];
  readonly tries: number;
}

interface Fault {
  readonly name: string;
  readonly region: Region;
  /** Resolves at the end of the fault's time, and may leave the fault in place. */
  readonly inject: () => Promise<void>;
}

const [system, directory] = process.argv.slice(2) as ['grapevine' | 'consul', string];
const isConsul = system === 'consul';

/** Longer than a region needs to notice that it is cut off. */
const faultMs = 24_000;

const network = new Network();
const machines: Machine[] = [];
const cells: Cell[] = [];
const inside = (...regions: readonly Region[]): readonly Machine[] =>
  machines.filter(({ region }) => regions.includes(region));

function cut(region: Region, from: readonly Region[], ms = faultMs): Promise<void> {
  network.cut(inside(region), inside(...from));
  return sleep(ms);
}

const rootCutOff: Fault = { name: 'eu (root) cut off', region: 'eu', inject: () => cut('eu', ['us', 'ap']) };
const faults: readonly Fault[] = [
  rootCutOff,
  { name: 'ap cut off', region: 'ap', inject: () => cut('ap', ['eu', 'us']) },
  {
    name: 'ap flaps',
    region: 'ap',
    async inject() {
      for (const downMs of [10_000, 3000, 8000]) {
        await cut('ap', ['eu', 'us'], downMs);
        network.heal();
        await sleep(1000);
      }
    },
  },
  {
    name: 'ap loses 30 %',
    region: 'ap',
    inject() {
      network.cut(inside('ap'), inside('eu', 'us'), 30);
      return sleep(faultMs);
    },
  },
  { name: 'us–ap cut', region: 'ap', inject: () => cut('ap', ['us']) },
];

/** Runs an operation at least once, and about once a second while `goesOn`. */
async function observe(fault: Fault, { name, needs, run }: Operation, goesOn = () => false): Promise<void> {
  const failures: string[] = [];
  let tries = 0;
  do {
    tries += 1;
    await run().catch((error: unknown) => failures.push(`${new Date().toISOString()} ${String(error)}`));
    await sleep(1000);
  } while (goesOn());
  cells.push({ fault: fault.name, operation: name, mayFail: needs.includes(fault.region), failures, tries });
}

async function untilAllWork(operations: readonly Operation[]): Promise<void> {
  for (const { run } of operations) await eventually(() => run().then(() => true), 90_000);
}

/** The operations go on until the fleet has recovered, since a region that returns can do harm too. */
async function underFault(fault: Fault, operations: readonly Operation[]): Promise<void> {
  let goesOn = true;
  console.log(`${new Date().toISOString()} ${fault.name}`);
  const observed = operations.map((operation) => observe(fault, operation, () => goesOn));
  await fault.inject();
  network.heal();
  await untilAllWork(operations.filter(({ needs }) => needs.length > 0));
  await sleep(3000);
  goesOn = false;
  await Promise.all(observed);
}

/** These disturb the own region, so no other operation runs beside them. */
async function startMachines(fleet: ReferenceFleet): Promise<void> {
  const host = fleet.machine('web-2');
  const server = fleet.machine(isConsul ? 'consul-us-3' : 'us-3');
  await host.api.put('/v1/agent/leave');
  await host.process.exited();
  await host.wipe();
  network.isolate(inside('eu'));
  const starts: Record<string, () => Promise<Machine>> = {
    'a new host serves': () => host.restart().then(() => host),
    'a restarted server serves': () =>
      server
        .terminate()
        .then(() => server.restart())
        .then(() => server),
    'a new server serves': () => fleet.addServer('us-4', 'us'),
  };
  for (const [name, start] of Object.entries(starts)) {
    const run = async (): Promise<void> => {
      const client = (await start()).client(fleet.tokens.app);
      await eventually(() => client.putKey('us/k', name).then(() => true), 30_000);
    };
    await observe(rootCutOff, { name, needs: [], run });
  }
}

// The agents' processes do not keep this one running.
setInterval(() => {}, 60_000);
try {
  const fleet = await ReferenceFleet.start({
    system,
    layout: isConsul ? 'three datacenters' : 'three regions',
    hosts: ['us', 'us'],
    serverConfig: { performance: { raft_multiplier: 1 } },
    site: network,
    prepare: (machine) => void machines.push(machine),
  });
  const operations = await operationsAt(fleet.machine('web-1'), isConsul ? 'dc=dc3' : '');
  await untilAllWork(operations);
  for (const fault of faults) await underFault(fault, operations);
  await startMachines(fleet);
  const order = ({ operation }: Cell): number => operations.findIndex(({ name }) => name === operation);
  cells.sort((a, b) => order(a) - order(b));
} catch (error) {
  console.error(error);
  process.exitCode = 1;
}
writeFileSync(join(directory, 'cells.json'), JSON.stringify(cells, null, 2));
for (const machine of machines) writeFileSync(join(directory, `${machine.name}.log`), machine.output());
process.exit();
