import type { Scheduler } from '../../src/kernel/scheduler.ts';
import type { ReadView } from '../../src/state/store.ts';
import type { Caller } from '../acl/access-control.ts';
import type { RegionDistance } from '../fleet/region-distances.ts';
import type { FoundName, NameSearch } from '../light/light-agents-port.ts';
import { TopicMemo } from '../watch/topic-memo.ts';
import { parseIp } from './addresses.ts';
import { dnsCatalog, visibleCatalog, type DnsCatalog } from './dns-catalog.ts';
import { QuestionReads, RemoteCatalogs, type AskRemote } from './remote-catalog.ts';

export interface NameSearchOptions {
  readonly view: ReadView;
  readonly scheduler: Scheduler;
  readonly onCommit: (listener: (touched: ReadonlySet<string>) => void) => unknown;
  /** Set while Consul has the catalog. */
  readonly source: () => AskRemote | undefined;
  readonly distanceOf?: RegionDistance;
  readonly monoMs: () => number;
}

/** As many as DNS keeps. */
const memoRowsMax = 100_000;

/** Searches the whole catalog for the DNS of light agents, which would otherwise fetch all nodes for one reverse look-up. */
export function nameSearch({
  view,
  scheduler,
  onCommit,
  source,
  monoMs,
  distanceOf,
}: NameSearchOptions): NameSearch {
  const memo = new TopicMemo(view, memoRowsMax, scheduler);
  const remote = new RemoteCatalogs(monoMs);
  onCommit((touched) => memo.touch(touched));
  return async (question, caller: Caller) => {
    const reads = new QuestionReads(remote);
    const ask = source();
    const catalog = visibleCatalog(ask ? reads.catalog('', ask) : dnsCatalog(view, memo, reads), caller);
    for (;;) {
      const found = question.service
        ? distances(catalog, question.service, distanceOf)
        : search(catalog, question).slice(0, 1);
      if (!reads.wants) return reads.failed ? undefined : found;
      await reads.fetchWanted();
    }
  };
}

function distances(catalog: DnsCatalog, service: string, distanceOf?: RegionDistance): readonly FoundName[] {
  return catalog.instances(service.toLowerCase(), false).flatMap(({ node: { node } }) => {
    const distance = distanceOf?.(node);
    return distance === undefined ? [] : { Node: node, Distance: distance };
  });
}

function search(catalog: DnsCatalog, { below, address }: Parameters<NameSearch>[0]): readonly FoundName[] {
  const ip = parseIp(address);
  const nodes = ip === undefined ? catalog.nodesBelow(below) : catalog.nodesAt(ip);
  if (ip === undefined || nodes.length > 0) return nodes.map((Node) => ({ Node }));
  return catalog.servicesAt(ip).map(({ node, service }) => ({ Node: node, Service: service }));
}
