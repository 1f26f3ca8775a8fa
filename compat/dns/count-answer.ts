import type { Asker, ResponseSink } from '../wire/response-counts.ts';
import type { DnsCatalog } from './dns-catalog.ts';

const outcomesByCode: Readonly<Record<number, string>> = { 0: 'ok', 2: 'SERVFAIL', 3: 'NXDOMAIN' };

export function outcomeOfPacket(packet: Buffer): string {
  return outcomesByCode[(packet[3] ?? 0) & 0xf] ?? 'REFUSED';
}

/** `[tag.]web.service[.dc1].consul`, or `_web._tag.service[.dc1].consul`. */
const serviceName = /(?:^_([^.]+)\._[^.]+|([^.]+))\.service\.(?:([^.]+)\.)?$/;

/** `domains`: the gateway's DNS domains. */
export function askerOfQuestion(name: string, host: string, domains: readonly string[]): Asker {
  const whole = `${name.toLowerCase()}.`;
  for (const each of domains) {
    const domain = each.endsWith('.') ? each : `${each}.`;
    const found = whole.endsWith(`.${domain}`) ? serviceName.exec(whole.slice(0, -domain.length)) : null;
    if (found === null) continue;
    const isNarrowed = found[1] === undefined ? found.index > 0 : !whole.includes('._tcp.');
    const tag = whole.slice(0, found[1] === undefined ? found.index : whole.indexOf('.service.'));
    return {
      host,
      service: found[1] ?? found[2],
      datacenter: found[3],
      isNarrowed,
      ...(isNarrowed && { tag }),
    };
  }
  return { host };
}

/** A catalog that tells the sink which names are looked up. */
export function observedCatalog(catalog: DnsCatalog, sink: ResponseSink | undefined): DnsCatalog {
  if (sink?.lookedUp === undefined) return catalog;
  return {
    ...catalog,
    instances: (service, ...rest) => {
      sink.lookedUp?.('service', service);
      return catalog.instances(service, ...rest);
    },
    node: (name) => {
      sink.lookedUp?.('node', name);
      return catalog.node(name);
    },
  };
}
