import { execFileSync } from 'node:child_process';
import type { Machine } from '../../test/support/reference/machine.ts';
import type { Site, Spot } from '../../test/support/reference/site.ts';

const prefix = '10.77.0';

function ip(commands: readonly string[], ...flags: readonly string[]): void {
  execFileSync('ip', [...flags, '-batch', '-'], { input: commands.join('\n') });
}

/**
 * A network namespace for each machine, joined by a bridge. The clients run at the bridge, and always reach every
 * machine that is plugged in. This process must have network and mount namespaces of its own: all of this ends with them.
 */
export class Network implements Site {
  readonly #filtered = new Set<Machine>();
  #count = 0;

  constructor() {
    execFileSync('mount', ['-t', 'tmpfs', 'drill', '/run']);
    ip([
      'link set lo up',
      'link add name switch type bridge',
      `address add ${prefix}.254/24 dev switch`,
      // Without an address of its own a bridge takes that of a port, and changes it when a machine is added.
      'link set dev switch address 02:00:00:00:00:fe up',
    ]);
  }

  add(name: string): Promise<Spot> {
    const n = ++this.#count;
    const address = `${prefix}.${n}`;
    ip([
      `netns add ${name}`,
      `link add name port${n} type veth peer name eth0 netns ${name}`,
      `link set dev port${n} master switch up`,
    ]);
    ip(['link set lo up', `address add ${address}/24 dev eth0`, 'link set dev eth0 up'], '-n', name);
    return Promise.resolve({ address, enter: ['nsenter', `--net=/run/netns/${name}`] });
  }

  /** Drops the packets between the two sides, or a share of them. */
  cut(side: readonly Machine[], other: readonly Machine[], percent = 100): void {
    const drop = percent < 100 ? `numgen random mod 100 < ${percent} drop` : 'drop';
    for (const machine of side) this.#filter(machine, `ip saddr ${setOf(other)} ${drop}`);
    for (const machine of other) this.#filter(machine, `ip saddr ${setOf(side)} ${drop}`);
  }

  /** Cuts machines off from all others, also from those that are added later. */
  isolate(side: readonly Machine[]): void {
    for (const machine of side) {
      this.#filter(machine, `ip saddr != ${setOf(side)} drop`, 'input');
      this.#filter(machine, `ip daddr != ${setOf(side)} drop`, 'output');
    }
  }

  /** As `isolate`, but the clients at the bridge still reach them. `sent`: the other machines' packets still arrive. */
  cutFromMachines(side: readonly Machine[], lost: 'all' | 'sent' = 'all'): void {
    const isOther = (field: string): string =>
      `ip ${field} ${prefix}.1-${prefix}.253 ip ${field} != ${setOf(side)}`;
    for (const machine of side) {
      this.#filter(machine, `${isOther('daddr')} drop`, 'output');
      if (lost === 'all') this.#filter(machine, `${isOther('saddr')} drop`);
    }
  }

  /** As a wrong firewall rule: the others cannot reach the machine's ports, but the machine's own connections work. */
  closePorts(machine: Machine, others: readonly Machine[]): void {
    this.#filter(machine, `ip saddr ${setOf(others)} th dport { 8300, 8301, 8302, 8501 } drop`);
  }

  /** The server refuses the host's requests, so that the host picks another server. Gossip still passes. */
  turnAway(server: Machine, host: Machine): void {
    this.#filter(server, `ip saddr ${host.address} tcp dport { 8300, 8501 } reject with tcp reset`);
  }

  /** As a NAT that has forgotten the host's busiest connection to a server. Its other connections work, and so do new ones. */
  forgetConnection(host: Machine): void {
    const ss = ['ss', '-HtniO', 'state', 'established', '( dport = :8300 or dport = :8501 )'];
    const text = execFileSync('nsenter', [`--net=/run/netns/${host.name}`, ...ss], { encoding: 'utf8' });
    const [busiest] = [...text.matchAll(/:(\d+) .*bytes_sent:(\d+)/g)].toSorted(
      (a, b) => Number(b[2]) - Number(a[2]),
    );
    if (busiest === undefined) throw new Error(`${host.name} has no connection to a server`);
    this.#filter(host, `tcp dport ${busiest[1]} drop`, 'input');
    this.#filter(host, `tcp sport ${busiest[1]} drop`, 'output');
  }

  /** The machine no longer responds at all, as without power. */
  unplug(machine: Machine): void {
    this.#filter(machine, 'drop', 'input');
    this.#filter(machine, 'drop', 'output');
  }

  plugIn(machine: Machine): void {
    if (this.#filtered.delete(machine)) nft(machine, 'flush ruleset');
  }

  heal(): void {
    for (const machine of this.#filtered) this.plugIn(machine);
  }

  close(): Promise<void> {
    return Promise.resolve();
  }

  #filter(machine: Machine, rule: string, hook: 'input' | 'output' = 'input'): void {
    this.#filtered.add(machine);
    nft(machine, `table ip drill { chain ${hook} { type filter hook ${hook} priority 0; ${rule}; }; }`);
  }
}

function setOf(machines: readonly Machine[]): string {
  return `{ ${machines.map(({ address }) => address).join(', ')} }`;
}

function nft({ name }: Machine, rules: string): void {
  execFileSync('nsenter', [`--net=/run/netns/${name}`, 'nft', '-f', '-'], { input: rules });
}
