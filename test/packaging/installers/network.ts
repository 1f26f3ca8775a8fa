import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';

function ip(commands: readonly string[], ...flags: readonly string[]): void {
  execFileSync('ip', [...flags, '-batch', '-'], { input: commands.join('\n') });
}

/** Network namespaces on one bridge, which has a namespace too. So each machine has its own localhost, and reaches nothing else. */
export class Network {
  readonly range = '10.111.0.0/24';
  readonly #bridge = `grapevine-site-${randomBytes(4).toString('hex')}`;
  readonly #machines: string[] = [];

  constructor() {
    ip([`netns add ${this.#bridge}`]);
    ip(['link add name site type bridge', 'link set dev site up'], '-n', this.#bridge);
  }

  add(): { readonly address: string; readonly namespace: string } {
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
    return { address, namespace: `/run/netns/${name}` };
  }

  close(): void {
    ip([...this.#machines, this.#bridge].map((name) => `netns delete ${name}`));
  }
}
