import { readFileSync } from 'node:fs';
import { hostname, networkInterfaces } from 'node:os';
import type { HostFacts } from './ip-address.ts';

/** Reads this machine's name, addresses and default route. */
export function readHostFacts(): HostFacts {
  return {
    hostname: hostname(),
    interfaces: Object.entries(networkInterfaces()).flatMap(([name, addresses]) =>
      (addresses ?? []).map((each) => ({
        interface: name,
        address: each.address,
        family: each.family,
        prefixBits: Number(each.cidr?.split('/')[1] ?? 0),
        mac: each.mac,
        loopback: each.internal,
        flags: interfaceFlags(name),
      })),
    ),
    defaultInterface: defaultInterface(),
  };
}

const flagBits = { up: 0x1, broadcast: 0x2, loopback: 0x8, pointtopoint: 0x10, multicast: 0x1000 };

/** Undefined on other systems than Linux. Node lists only interfaces that are running. */
function interfaceFlags(name: string): readonly string[] | undefined {
  try {
    const bits = Number(readFileSync(`/sys/class/net/${name.replace(/:.*/, '')}/flags`, 'utf8'));
    return [
      ...Object.entries(flagBits).flatMap(([flag, bit]) => ((bits & bit) === 0 ? [] : [flag])),
      'running',
    ];
  } catch {
    return undefined;
  }
}

/** The interface of the default route, from /proc/net/route. Undefined on other systems than Linux. */
function defaultInterface(): string | undefined {
  try {
    const routes = readFileSync('/proc/net/route', 'utf8').split('\n').slice(1);
    return routes.map((route) => route.split('\t')).find((fields) => fields[1] === '00000000')?.[0];
  } catch {
    return undefined;
  }
}
