import { createHash } from 'node:crypto';
import { hostname } from 'node:os';
import { z } from 'zod';
import { errorText } from '../../src/kernel/error-text.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';
import { gatewayKey } from '../consul/rules/gateway-keys.ts';
import type { Api } from '../../compat/client/api.ts';
import { readDatacenter, type Site } from '../swap/server/site.ts';

// What `migrate init` needs of the other datacenters of a federation.

export interface OtherDatacenter {
  readonly name: string;
  /** Undefined: it cannot be read now. */
  readonly site: Site | undefined;
  /** Why no file is written for it. */
  readonly against: readonly string[];
}

export async function readOthers(consul: Api, own: string): Promise<readonly OtherDatacenter[]> {
  const names = await consul.checked('/v1/catalog/datacenters', z.array(z.string()));
  const read = async (name: string): Promise<OtherDatacenter> => {
    try {
      const site = await readDatacenter(consul, name);
      return {
        name,
        site,
        against: site.findings.filter(({ level }) => level !== 'note').map(({ text }) => text),
      };
    } catch (error) {
      return { name, site: undefined, against: [`it cannot be read: ${errorText(error)}`] };
    }
  };
  return Promise.all(
    names
      .filter((name) => name !== own)
      .toSorted()
      .map(read),
  );
}

const markForm = z.object({ digest: z.string(), place: z.string() });

/**
 * The gateways of all datacenters need one gossip key, and the command may be run on several machines. So each datacenter's Consul
 * gets a digest of the key. `file`: where this run has it. @throws StartupError if an earlier run has made another key
 */
export async function claimGossipKey(
  consul: Api,
  datacenters: readonly string[],
  key: string,
  file: string,
): Promise<void> {
  const digest = createHash('sha256').update(key).digest('hex');
  const path = (datacenter: string): string =>
    `/v1/kv/${gatewayKey.gossipKey}?dc=${encodeURIComponent(datacenter)}`;
  const isMarked = async (datacenter: string): Promise<boolean> => {
    if ((await consul.statusOf(`${path(datacenter)}&raw&consistent`)) === 404) return false;
    const mark = await consul.checked(`${path(datacenter)}&raw&consistent`, markForm);
    if (mark.digest === digest) return true;
    throw new StartupError(
      `an earlier run has made the gossip key of this federation: copy ${mark.place} to ${file}, and repeat this command. ` +
        `If no gateway uses that key, run "consul kv delete -datacenter=${datacenter} ${gatewayKey.gossipKey}" instead`,
    );
  };
  // In one order, so that of two runs at once only one gets past the first datacenter.
  const sorted = datacenters.toSorted();
  const marked = await Promise.all(sorted.map(isMarked));
  for (const datacenter of sorted.filter((_, at) => !marked[at])) {
    const isFirst = await consul.checked(`${path(datacenter)}&cas=0`, z.boolean(), {
      digest,
      place: `${hostname()}:${file}`,
    });
    if (!isFirst) await isMarked(datacenter);
  }
}
