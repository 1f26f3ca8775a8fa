import type { ResponseSink } from '../wire/response-counts.ts';
import type { DnsCatalog } from './dns-catalog.ts';

const outcomesByCode: Readonly<Record<number, string>> = { 0: 'ok', 2: 'SERVFAIL', 3: 'NXDOMAIN' };

export function outcomeOfPacket(packet: Buffer): string {
  return outcomesByCode[(packet[3] ?? 0) & 0xf] ?? 'REFUSED';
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
