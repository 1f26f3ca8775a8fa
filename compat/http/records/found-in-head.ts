import type { ReadHead } from '../../wire/response-counts.ts';

/** A healthy gateway has heard from every owner well within this time. */
const behindMs = 10_000;

/** What the headers of a response to a read tell its client. `headers`: names and values, alternating. */
export function readHeadOf(headers: readonly string[]): ReadHead {
  let [index, isLate, lacksLeader, isStreamed] = ['', false, false, false];
  let isFiltered: boolean | undefined;
  for (let at = 0; at < headers.length; at += 2) {
    const value = headers[at + 1] ?? '';
    // Go and the gateways each spell these names in one way, and proxies forward them or write them in lower case.
    switch (headers[at] ?? '') {
      case 'X-Consul-Index':
      case 'x-consul-index':
        index = value;
        break;
      case 'X-Consul-Knownleader':
      case 'x-consul-knownleader':
        lacksLeader = value === 'false';
        break;
      case 'X-Consul-Lastcontact':
      case 'x-consul-lastcontact':
        isLate = Number(value) >= behindMs;
        break;
      // Versions of Consul that name their backend also say when they filter.
      case 'X-Consul-Query-Backend':
      case 'x-consul-query-backend':
        isFiltered ??= false;
        isStreamed = value === 'streaming';
        break;
      case 'X-Consul-Results-Filtered-By-ACLs':
      case 'X-Consul-Results-Filtered-By-Acls':
      case 'x-consul-results-filtered-by-acls':
        isFiltered = value === 'true';
        break;
      default:
    }
  }
  // Consul names no leader with any streamed result, however healthy it is.
  return { index, isLate, lacksLeader: lacksLeader && !isStreamed, isFiltered };
}
