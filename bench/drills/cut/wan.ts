import { execFileSync, spawn } from 'node:child_process';
import { join } from 'node:path';
import type { Network } from '../../../test/site/networks.ts';
import type { Region } from '../../../test/support/reference/machine.ts';
import { Delayer } from '../../wan/namespaces.ts';

const regions: readonly Region[] = ['eu', 'us', 'ap'];

export const oneWayMs = 40;

const networkOf = (region: Region): string => `10.77.${regions.indexOf(region) + 1}`;

function ip(commands: readonly string[], ...flags: readonly string[]): void {
  execFileSync('ip', [...flags, '-batch', '-'], { input: commands.join('\n') });
}

/**
 * Three regions, each a bridge with a router, and a delay between the routers. This process is on all bridges, and reaches every machine
 * at once. It must have network and mount namespaces of its own: all of this ends with them.
 */
export class Wan implements Network {
  readonly range = '10.77.0.0/16';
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
    for (const region of regions) await wan.#linksOf(region, 'delay', ` ${oneWayMs * 1000}`);
    return wan;
  }

  /** Makes the network of a machine. */
  add(name: string, region: Region): Promise<{ readonly address: string; readonly namespace: string }> {
    const address = `${networkOf(region)}.${++this.#count}`;
    plug(name, region, address, `port${this.#count}`);
    ip([`route add default via ${networkOf(region)}.253`], '-n', name);
    return Promise.resolve({ address, namespace: `/run/netns/${name}` });
  }

  /** The address that this process has in a region. */
  ownAddress(region: Region): string {
    return `${networkOf(region)}.254`;
  }

  close(): Promise<void> {
    return Promise.resolve();
  }

  /** Limits each direction of the links of us to that many Mbit/s. */
  narrow(mbit: number): Promise<void> {
    return this.#linksOf('us', 'rate', ` ${mbit}`);
  }

  /** The bytes that have reached us from other regions. */
  async bytesIntoUs(): Promise<number> {
    return Number(await this.#delayer.order(`bytes ${regions.indexOf('us')}`));
  }

  /** Cuts us off from the other regions. */
  cut(): Promise<void> {
    return this.#linksOf('us', 'cut');
  }

  heal(): Promise<void> {
    return this.#linksOf('us', 'heal');
  }

  /** Returns the address that a machine has for other regions from now on. They no longer reach its own. */
  translate(region: Region, address: string): string {
    const outer = address.replace(/\d+$/, (last) => String(100 + Number(last)));
    nft(
      region,
      `table ip translation {
        chain inward { type filter hook prerouting priority raw; iif wan0 ip daddr ${address} drop; ip daddr ${outer} ip daddr set ${address}; }
        chain outward { type filter hook postrouting priority 0; oif wan0 ip saddr ${address} ip saddr set ${outer}; }
      }`,
    );
    return outer;
  }

  /** The region's firewall closes a port in both directions, until the returned function is called. */
  closePort(region: Region, port: number, verdict: 'drop' | 'reject'): () => void {
    // The kernel sends only a few ICMP errors each second, and gossip by UDP uses them up. A reset is always sent.
    const reset = verdict === 'reject' ? `tcp dport ${port} reject with tcp reset; ` : '';
    const rule = `${reset}meta l4proto { tcp, udp } th dport ${port} ${verdict}`;
    nft(region, `table ip firewall { chain across { type filter hook forward priority 0; ${rule}; }; }`);
    return () => nft(region, 'delete table ip firewall');
  }

  async #linksOf(region: Region, order: string, more = ''): Promise<void> {
    const own = regions.indexOf(region);
    for (const other of regions.keys())
      for (const link of other === own ? [] : [`${own} ${other}`, `${other} ${own}`])
        await this.#delayer.order(`${order} ${link}${more}`);
  }
}

function nft(region: Region, rules: string): void {
  execFileSync('ip', ['netns', 'exec', `router-${region}`, 'nft', '-f', '-'], { input: rules });
}

function plug(name: string, bridge: Region, address: string, port: string): void {
  ip([
    `netns add ${name}`,
    `link add name ${port} type veth peer name eth0 netns ${name}`,
    `link set dev ${port} master ${bridge} up`,
  ]);
  ip(['link set lo up', `address add ${address}/24 dev eth0`, 'link set dev eth0 up'], '-n', name);
}
