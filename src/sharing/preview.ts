import { getAcl } from '../state/acl/values.ts';
import { copyId, followsOf, type Follow } from '../state/sharing/settings.ts';
import type { ReadView } from '../state/store.ts';
import { digestOfRow } from './digests.ts';
import { FeedIndex } from './feed-index.ts';
import { HomeLink, type Comparison, type WanPorts } from './home-link.ts';
import { fetchRowsMax } from './messages.ts';
import type { SharingPorts } from './ports.ts';
import { copiedRows, sharedRows, type RowSource } from './row-sources.ts';

/** What following a feed would change. */
export interface Preview {
  readonly cluster: string;
  /** How many rows would be added or replaced. */
  readonly written: number;
  /** The keys of the rows that the home lacks, which would be deleted. */
  readonly extra: readonly string[];
  /** The keys of this datacenter's own rows that have another value at home, and would be replaced. */
  readonly differing: readonly string[];
  /** This datacenter's own rows were written during the comparison, so the lists may be incomplete. */
  readonly isOutdated: boolean;
}

type Copy = Pick<Follow, 'home' | 'feed'>;

/** Compares with the home, and writes nothing. Rejects with a text for operators if no gateway of the home responds. */
export async function preview(ports: SharingPorts & WanPorts, copy: Copy): Promise<Preview> {
  const indexNow = async (): Promise<FeedIndex> => {
    const index = new FeedIndex(copiedRows(ports.view, copy), ports.scheduler);
    await index.refresh();
    return index;
  };
  const index = await indexNow();
  const { sum } = index.digests;
  const link = new HomeLink(ports, copy.home, copy.feed, index.digests);
  const comparison = await link.compare(0, true);
  let [written, extra]: [number, readonly string[]] = [0, []];
  for (const queue = [...comparison.differing]; queue.length > 0;) {
    const { leftOut, gone } = await link.fetch(comparison, queue, 0);
    written += leftOut;
    extra = extra.concat(gone);
  }
  const found = { cluster: comparison.cluster, written, extra: extra.toSorted() };
  if (!hasOwnRows(ports.view, copy)) return { ...found, differing: [], isOutdated: false };
  const differing = await differingKeys(link, comparison, index, sharedRows(ports.view, copy.feed, []));
  return { ...found, differing, isOutdated: (await indexNow()).digests.sum !== sum };
}

/** Whether the rows in the place of a copy are this datacenter's own. The built-in ACLs of a new datacenter are not. */
function hasOwnRows(view: ReadView, copy: Copy): boolean {
  if (followsOf(view).some(({ id }) => id === copyId(copy))) return false;
  return copy.feed.of === 'keys' || (copy.feed.of === 'acl' && getAcl(view, 'bootstrap', '') !== undefined);
}

/** Hashes cannot tell this: they also differ for a key that was once locked. `own` has the local rows as a home would send them. */
async function differingKeys(
  link: HomeLink,
  comparison: Comparison,
  index: FeedIndex,
  own: RowSource,
): Promise<readonly string[]> {
  const { digests } = index;
  const queue = comparison.differing.filter(
    (bucket) => [...digests.inBucket(bucket, comparison.buckets)].length > 0,
  );
  const differing = new Set<string>();
  while (queue.length > 0) {
    const { rows, unfinished } = await link.fetch(comparison, queue, fetchRowsMax);
    for (const { key, value } of rows) {
      const [existing, digest] = [own.read(key), digestOfRow(key, value)];
      if (existing !== undefined && digestOfRow(key, existing).hash !== digest.hash) differing.add(key);
      index.claim(key, digest);
    }
    queue.push(...unfinished);
  }
  return [...differing].toSorted();
}
