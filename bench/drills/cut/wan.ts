import { execFileSync, spawn } from 'node:child_process';
import { join } from 'node:path';
import { Delayer } from '../../wan/namespaces.ts';

export const regions = ['eu', 'us'] as const;
export type Region = (typeof regions)[number];

export const oneWayMs = 40;

const networkOf = (region: Region): string => `10.77.${regions.indexOf(region) + 1}`;

function ip(commands: readonly string[], ...flags: readonly string[]): void {
  execFileSync('ip', [...flags, '-batch', '-'], { input: commands.join('\n') });
}

/**
 * Two regions, each a bridge with a router, and a delay between the routers. This process is on both bridges, and reaches every machine
 * at once. It must have network and mount namespaces of its own: all of this ends with them.
 */
export class Wan {
  readonly #delayer: Delayer;
  #count = 0;

  private constructor(delayer: Delayer) {
    this.#delayer = delayer;
  }

  /** `directory`: where the program for the delay is compiled. */
  static async open(directory: string): Promise<Wan> {
    const program = join(directory, 'wan-delay');
    execFileSync('cc', ['-O2', '-o', program, join(import.meta.dirname, '../../wan/wan-delay.c')]);
    execFileSync('mount', ['-t', 'tmpfs', 'drill', '/run']);
    ip(['link set lo up']);
    for (const region of regions) {
      const network = networkOf(region);
      ip([
        `link add name ${region} type bridge`,
        `address add ${network}.254/24 dev ${region}`,
        `link set dev ${region} address 02:00:00:00:0${regions.indexOf(region)}:fe up`,
      ]);
      plug(`router-${region}`, region, `${network}.253`, `${region}-router`);
      const routes = [
        'tuntap add dev wan0 mode tun',
        'link set wan0 txqueuelen 10000 up',
        'route add 10.77.0.0/16 dev wan0',
      ];
      ip(routes, '-n', `router-${region}`);
      execFileSync('ip', [
        'netns',
        'exec',
        `router-${region}`,
        'sh',
        '-c',
        'echo 1 >/proc/sys/net/ipv4/ip_forward',
      ]);
    }
    const ends = regions.flatMap((region) => [`router-${region}`, 'wan0', `${networkOf(region)}.0`]);
    const wan = new Wan(new Delayer(spawn(program, ends, { stdio: ['pipe', 'pipe', 'inherit'] })));
    await wan.#delayer.ready();
    await wan.#bothWays('delay', ` ${oneWayMs * 1000}`);
    return wan;
  }

  /** Makes the network of a machine. */
  add(name: string, region: Region): { readonly address: string; readonly network: string } {
    const address = `${networkOf(region)}.${++this.#count}`;
    plug(name, region, address, `port${this.#count}`);
    ip([`route add default via ${networkOf(region)}.253`], '-n', name);
    return { address, network: `/run/netns/${name}` };
  }

  cut(): Promise<void> {
    return this.#bothWays('cut');
  }

  heal(): Promise<void> {
    return this.#bothWays('heal');
  }

  async #bothWays(order: string, more = ''): Promise<void> {
    for (const link of ['0 1', '1 0']) await this.#delayer.order(`${order} ${link}${more}`);
  }
}

function plug(name: string, bridge: Region, address: string, port: string): void {
  ip([
    `netns add ${name}`,
    `link add name ${port} type veth peer name eth0 netns ${name}`,
    `link set dev ${port} master ${bridge} up`,
  ]);
  ip(['link set lo up', `address add ${address}/24 dev eth0`, 'link set dev eth0 up'], '-n', name);
}
