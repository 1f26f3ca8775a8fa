import type { Follow } from '../state/sharing/settings.ts';
import { FeedIndex } from './feed-index.ts';
import { HomeLink, type WanPorts } from './home-link.ts';
import type { SharingPorts } from './ports.ts';
import { copiedRows } from './row-sources.ts';

/** What following a feed would change. */
export interface Preview {
  readonly cluster: string;
  /** How many rows would be added or replaced. */
  readonly written: number;
  /** The keys of the rows that the home lacks, which would be deleted. */
  readonly extra: readonly string[];
}

/** Compares with the home, and writes nothing. Rejects with a text for operators if no gateway there responds. */
export async function preview(
  ports: SharingPorts & WanPorts,
  copy: Pick<Follow, 'home' | 'feed'>,
): Promise<Preview> {
  const index = new FeedIndex(copiedRows(ports.view, copy), ports.scheduler);
  await index.refresh();
  const link = new HomeLink(ports, copy.home, copy.feed, index.digests);
  const comparison = await link.compare(0, true);
  let [written, extra]: [number, readonly string[]] = [0, []];
  for (const queue = [...comparison.differing]; queue.length > 0;) {
    const { leftOut, gone } = await link.fetch(comparison, queue, 0);
    written += leftOut;
    extra = extra.concat(gone);
  }
  return { cluster: comparison.cluster, written, extra: extra.toSorted() };
}
