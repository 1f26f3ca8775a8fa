import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import type { Region } from '../support/reference/machine.ts';
import { loopbackSite } from '../support/reference/site.ts';

/** What a site's machines are plugged into. bench/drills/cut/wan.ts has one with regions. */
export interface Network {
  readonly range: string;
  /** `namespace`: the path of the machine's own network namespace. */
  add(name: string, region: Region): Promise<{ readonly address: string; readonly namespace?: string }>;
  close(): Promise<void>;
}

/** Addresses of this machine's loopback, so the test's own process reaches all of them. */
export async function onLoopback(): Promise<Network> {
  return { range: '127.0.0.0/8', ...(await loopbackSite()) };
}

function ip(commands: readonly string[], ...flags: readonly string[]): void {
  execFileSync('ip', [...flags, '-batch', '-'], { input: commands.join('\n') });
}

/** Network namespaces on one bridge, which has a namespace too. So each machine has its own localhost, and reaches nothing else. */
export class ClosedNetwork implements Network {
  readonly range = '10.111.0.0/24';
  readonly #bridge = `grapevine-site-${randomBytes(4).toString('hex')}`;
  readonly #machines: string[] = [];

  constructor() {
    ip([`netns add ${this.#bridge}`]);
    ip(['link add name site type bridge', 'link set dev site up'], '-n', this.#bridge);
  }

  add(): Promise<{ readonly address: string; readonly namespace: string }> {
    const number = this.#machines.length + 1;
    const [name, address] = [`${this.#bridge}-${number}`, this.range.replace('0/24', String(number))];
    ip([`netns add ${name}`]);
    this.#machines.push(name);
    ip(
      [
        `link add name port${number} type veth peer name eth0 netns ${name}`,
        `link set dev port${number} master site up`,
      ],
      '-n',
      this.#bridge,
    );
    ip(['link set lo up', `address add ${address}/24 dev eth0`, 'link set dev eth0 up'], '-n', name);
    return Promise.resolve({ address, namespace: `/run/netns/${name}` });
  }

  close(): Promise<void> {
    ip([...this.#machines, this.#bridge].map((name) => `netns delete ${name}`));
    return Promise.resolve();
  }
}
