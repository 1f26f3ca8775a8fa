import type { Scheduler } from '../../src/kernel/scheduler.ts';
import type { ReadView } from '../../src/state/store.ts';
import type { Caller } from '../acl/access-control.ts';
import type { FoundName, NameSearch } from '../light/light-agents-port.ts';
import { TopicMemo } from '../watch/topic-memo.ts';
import { parseIp } from './addresses.ts';
import { dnsCatalog, visibleCatalog, type DnsCatalog } from './dns-catalog.ts';
import { QuestionReads, RemoteCatalogs, type AskRemote } from './remote-catalog.ts';

export interface NameSearchOptions {
  readonly view: ReadView;
  readonly scheduler: Scheduler;
  readonly onCommit: (listener: (touched: ReadonlySet<string>) => void) => unknown;
  /** Set while the source of a migration has the catalog. */
  readonly source: () => AskRemote | undefined;
  readonly monoMs: () => number;
}

/** As many as DNS keeps. */
const memoRowsMax = 100_000;

/** Searches the whole catalog for the DNS of light agents, which would otherwise fetch all nodes for one reverse look-up. */
export function nameSearch({ view, scheduler, onCommit, source, monoMs }: NameSearchOptions): NameSearch {
  const memo = new TopicMemo(view, memoRowsMax, scheduler);
  const remote = new RemoteCatalogs(monoMs);
  onCommit((touched) => memo.touch(touched));
  return async (question, caller: Caller) => {
    const reads = new QuestionReads(remote);
    const ask = source();
    const catalog = visibleCatalog(ask ? reads.catalog('', ask) : dnsCatalog(view, memo, reads), caller);
    for (;;) {
      const found = search(catalog, question);
      if (!reads.wants) return reads.failed ? undefined : found.slice(0, 1);
      await reads.fetchWanted();
    }
  };
}

function search(catalog: DnsCatalog, { below, address }: Parameters<NameSearch>[0]): readonly FoundName[] {
  const ip = parseIp(address);
  const nodes = ip === undefined ? catalog.nodesBelow(below) : catalog.nodesAt(ip);
  if (ip === undefined || nodes.length > 0) return nodes.map((Node) => ({ Node }));
  return catalog.servicesAt(ip).map(({ node, service }) => ({ Node: node, Service: service }));
}
