import { createHash } from 'node:crypto';
import { Kind } from '../../src/state/kinds.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';
import type { GatewayVersions } from '../report/shadow/versions/gateway-versions.ts';
import { serve } from './calls.ts';
import { calls } from './table.ts';

/** Serves the calls with which releases up to 0.8 time their writes and compare their keys. */
export function serveEarlierProbes(gateway: GatewayPort, versions: GatewayVersions): void {
  serve(gateway, calls.peek, ({ keys }) => ({
    keys: keys.map(({ key, version }) => {
      const atMs = versions.ofIndex(key, version)?.atMs;
      const here = (versions.current(key)?.version ?? -1) >= version;
      return { here, sinceMs: atMs === undefined ? null : gateway.clock.monoMs() - atMs };
    }),
  }));
  serve(gateway, calls.keyDigest, ({ key }) => {
    const row = gateway.view.get(Kind.kv, key);
    if (row === undefined || row.value === null) return { digest: '' };
    const hash = createHash('sha256').update(`${row.term}\n${row.timeline}\n${row.stamp}\n`);
    return { digest: hash.update(row.value).digest('hex') };
  });
}
