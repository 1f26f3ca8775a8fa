// `grapevine assess`, which tells whether Grapevine suits a Consul cluster.
//
// Promise: it needs no gateway, and names whatever its token could not see.
//
// Mechanism: it runs the readers of `migrate plan` over a command's connections, counts changes for a while (changes.ts), and
// estimates write latencies from Consul's coordinates (distances.ts).
//
// Invariant: it changes nothing at Consul. Its connections refuse every request that could write.

import { setMaxListeners } from 'node:events';
import type { z } from 'zod';
import { planMigration, type BlindSpot } from '../operators/plan.ts';
import { judgeMesh, readLeftBehind } from '../gates/left-behind.ts';
import { isNewerThanTested, newestTested } from '../consul/rules/tested-versions.ts';
import { hidesSilently } from '../replication/rules/catalog-decision.ts';
import type { SourceContext } from '../ports/parts.ts';
import { enterpriseProblem } from '../consul/cluster/source-traits.ts';
import { ConnectionError, type Requester } from '../consul/http/connection.ts';
import type { KvEntry } from '../consul/read/consul-reader.ts';
import { bodyText, ConsulRequests } from '../consul/read/consul-requests.ts';
import { defaultBounds, HttpConsulReader } from '../consul/read/http-consul-reader.ts';
import { countUncopied, uncopiedKey, uncopiedText, type UncopiedKey } from '../consul/rules/uncopied-keys.ts';
import { countChanges } from './changes.ts';
import { clientOf, makeContact, type AssessedConsul } from './contact.ts';
import { distancesOf, networkForms, type Network } from '../consul/cluster/distances.ts';
import type { Assessment, PrefixUse } from './model.ts';
import { lackText } from './permissions.ts';
import { verdictOf } from './verdict.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import type { Clock } from '../../src/kernel/clock.ts';
import { helmChartLines } from './helm-chart.ts';

export interface AssessOptions {
  readonly consul: AssessedConsul;
  /** For `watchedMax` blocking queries at a time. */
  readonly watcher: Requester;
  /** For how long changes are counted. */
  readonly watchMs: number;
  readonly clock: Clock;
  readonly signal: AbortSignal;
  readonly onProgress: (what: 'keys' | 'seconds', done: number, total: number) => void;
}

/** So many prefixes are watched: those that were written last. */
export const watchedMax = 20;
const prefixesShown = 30;

/** Reads all of a Consul once, then counts changes for a while. Rejects with a ConnectionError. */
export async function assess(options: AssessOptions): Promise<Assessment> {
  const { consul, clock, signal, onProgress } = options;
  const { datacenter, acl, lacking } = await makeContact(consul);
  const requester = consul.withToken(consul.token);
  const context: SourceContext = {
    gateway: { datacenter, nodeName: '', clock },
    phases: { rules: [], source: undefined },
    settings: { source: { isReadOnly: true }, acl: { dnsToken: '' } },
    consul: clientOf(consul),
  };
  const keys = new KeyTally();
  const blind: BlindSpot[] = [];
  const plan = await planMigration(
    context,
    {},
    ({ done, total }) => onProgress('keys', done, total),
    (entry) => keys.add(entry),
    blind,
  );
  const [left, enterprise] = await Promise.all([readLeftBehind(context), enterpriseProblem(requester)]);
  const distances = distancesOf(await readNetwork(requester, datacenter));
  const unwatched: string[] = [];
  const prefixes = await watchPrefixes(options, [...keys.prefixes.values()], unwatched);
  if (signal.aborted) throw new ConnectionError('aborted', 'interrupted');

  const { version } = plan.source;
  const isSilent = hidesSilently({ aclsEnabled: acl !== 'off', tokenGiven: consul.token !== '', version });
  const mesh = judgeMesh(left);
  const uncopied = countUncopied(keys.uncopied);
  return {
    schema: 'assessment/1',
    at: new Date(clock.fleetMs()).toISOString(),
    verdict: verdictOf({
      blockers: [mesh.state === 'red' ? mesh.detail : undefined, enterprise].flatMap((each) =>
        each === undefined ? [] : sentence(each),
      ),
      unseen: [
        ...(lacking ?? []).filter(({ isEssential }) => isEssential).map(lackText),
        ...blind.filter(({ queries }) => queries === undefined).map(({ text }) => text),
        ...(left.mesh.unreadSidecars === undefined ? [] : [left.mesh.unreadSidecars]),
      ],
      distances,
    }),
    consul: { address: requester.address, datacenter, version, acl },
    moves: {
      keys: plan.keys - uncopied.count,
      bytes: plan.bytesEstimated,
      services: plan.services,
      nodes: plan.nodes,
      sessions: plan.sessions,
      preparedQueries: plan.preparedQueries,
      initialCopyMs: plan.backfillMsEstimated,
      reads: plan.reads,
    },
    leftBehind: [
      ...(uncopied.count > 0 ? [`${uncopiedText(uncopied)}. Split, rename or delete them`] : []),
      ...plan.leftBehind,
      ...(await helmChartLines(context.consul)),
    ].map(sentence),
    needs: [
      ...plan.needs,
      ...plan.datacenters.map((state) => ({
        phase: 'cutover',
        what: `Consul is federated, and ${state}. Each datacenter needs gateways of its own`,
      })),
    ],
    settings: plan.settings,
    watchedMs: options.watchMs,
    prefixes: prefixes.slice(0, prefixesShown),
    prefixesOmitted: Math.max(0, prefixes.length - prefixesShown),
    locks: plan.locks,
    distances,
    notSeen: [
      ...(lacking?.map(lackText) ?? ['this Consul does not tell what the token may read']),
      ...new Set(blind.filter(({ queries }) => queries !== 'denied').map(({ text }) => text)),
      ...unwatched,
      ...(isNewerThanTested(version)
        ? [
            `what is new in Consul ${version}: Grapevine has run only beside versions up to ${newestTested}. \`grapevine try\` compares their responses`,
          ]
        : []),
      ...(isSilent
        ? ['whatever a rule denies to this token: this Consul does not say when it filters a list']
        : []),
    ],
  };
}

interface PrefixTally {
  readonly prefix: string;
  keys: number;
  bytes: number;
  newestIndex: number;
}

/** What an assessment keeps of the keys that the plan reads. It keeps no value. */
class KeyTally {
  readonly prefixes = new Map<string, PrefixTally>();
  readonly uncopied: UncopiedKey[] = [];

  add({ key, value, modifyIndex }: KvEntry): void {
    const prefix = key.slice(0, key.indexOf('/') + 1);
    const tally = this.prefixes.get(prefix) ?? { prefix, keys: 0, bytes: 0, newestIndex: 0 };
    this.prefixes.set(prefix, tally);
    tally.keys += 1;
    tally.bytes += value.length;
    tally.newestIndex = Math.max(tally.newestIndex, modifyIndex);
    const uncopied = uncopiedKey(key, value.length);
    if (uncopied !== undefined) this.uncopied.push(uncopied);
  }
}

/** Adds to `unwatched` why the changes of a prefix could not be counted. */
async function watchPrefixes(
  { watcher, watchMs, clock, signal, onProgress }: AssessOptions,
  tallies: readonly PrefixTally[],
  unwatched: string[],
): Promise<readonly PrefixUse[]> {
  // The keys without a slash have no index of their own.
  const candidates = tallies.filter(({ prefix }) => prefix !== '' && watchMs > 0);
  const watched = new Set(candidates.toSorted((a, b) => b.newestIndex - a.newestIndex).slice(0, watchedMax));
  const reader = new HttpConsulReader(watcher);
  const over = new AbortController();
  setMaxListeners(0, over.signal);
  const uses = tallies.map(async (tally): Promise<PrefixUse> => {
    const { prefix, keys, bytes } = tally;
    try {
      const changes = watched.has(tally) ? await countChanges(reader, tally, clock, over.signal) : null;
      return { prefix, keys, bytes, changes };
    } catch (error) {
      unwatched.push(`changes below ${JSON.stringify(prefix)}: ${errorText(error)}`);
      return { prefix, keys, bytes, changes: null };
    }
  });
  for (let ms = 0; watched.size > 0 && ms < watchMs && !signal.aborted; ms += 1000) {
    onProgress('seconds', ms / 1000, Math.ceil(watchMs / 1000));
    await clock.sleep(Math.min(1000, watchMs - ms), signal);
  }
  over.abort();
  return (await Promise.all(uses)).toSorted((a, b) => (b.changes ?? 0) - (a.changes ?? 0) || b.keys - a.keys);
}

async function readNetwork(consul: Requester, datacenter: string): Promise<Network> {
  const requests = new ConsulRequests(consul);
  const read = async <P extends keyof typeof networkForms>(path: P, whenDisabled: string) => {
    const answer = requests.expectWhole(await requests.get(path, defaultBounds.other), path);
    // Consul responds 401 where coordinates are disabled.
    if (answer.status !== 401) requests.expect200(answer, path);
    const form = networkForms[path].safeParse(
      JSON.parse(answer.status === 401 ? whenDisabled : bodyText(answer)),
    );
    if (!form.success) throw requests.trouble('bad-answer', path, 'the response is not as Consul writes it');
    return form.data as z.infer<(typeof networkForms)[P]>;
  };
  const [nodes, datacenters, servers, leader] = await Promise.all([
    read('/v1/coordinate/nodes', '[]'),
    read('/v1/coordinate/datacenters', '[]'),
    read('/v1/catalog/service/consul', '[]'),
    read('/v1/status/leader', '""'),
  ]);
  return { datacenter, nodes, datacenters, servers, leader };
}

function sentence(text: string): string {
  return `${text.charAt(0).toUpperCase()}${text.slice(1)}.`;
}
