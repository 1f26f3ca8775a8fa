import type { DnsConfig } from '../config/agent-config.ts';
import type { DnsRecord } from './records.ts';

/** The SOA record of a domain. Its TTL is that of negative answers, so that both expire together. */
export function soaRecord(name: string, config: DnsConfig, nowMs: number): DnsRecord {
  const below = (label: string): string => (name === '' ? label : `${label}.${name}`);
  return {
    type: 'SOA',
    name,
    ttl: config.soa.minTtlSeconds,
    data: {
      mname: below('ns'),
      rname: below('hostmaster'),
      serial: Math.floor(nowMs / 1000) >>> 0,
      refresh: config.soa.refreshSeconds,
      retry: config.soa.retrySeconds,
      expire: config.soa.expireSeconds,
      minimum: config.soa.minTtlSeconds,
    },
  };
}
