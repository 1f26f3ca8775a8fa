import { setTimeout as delay } from 'node:timers/promises';
import type { AliasedCheck, AliasView } from '../checks/alias.ts';
import type { AliasSource } from '../checks/check-runner.ts';
import { noServers, type GatewayProxy } from './gateway-proxy.ts';

interface HealthRow {
  readonly CheckID: string;
  readonly ServiceID: string;
  readonly Name: string;
  readonly Status: string;
  readonly Output: string;
  readonly Type: string;
}

/** Between two queries, and after one has failed. */
const [pauseMs, retryMs] = [100, 1000];
/** A service without checks comes and goes without waking the query. */
const wait = '30s';
/** After so many failures in a row the alias is critical, as in Consul. */
const failuresMax = 3;

/** Gives alias checks the checks of other nodes, by blocking queries at the gateway. */
export function remoteAliases(proxy: GatewayProxy, tokenFor: (node: string) => string): AliasSource {
  const views = new Map<string, { view: AliasView | undefined; followers: number }>();
  return {
    view: (target) => views.get(JSON.stringify(target))?.view,
    subscribe: (target, changed) => {
      const key = JSON.stringify(target);
      const entry = views.get(key) ?? { view: undefined, followers: 0 };
      views.set(key, entry);
      entry.followers += 1;
      const ended = new AbortController();
      const { signal } = ended;
      const read = async (path: string, query = ''): Promise<{ value: unknown; index: string }> => {
        const url = `${path}${encodeURIComponent(target.node)}?stale${query}`;
        const answer = await proxy.get(url, tokenFor(target.node), { signal });
        if (answer?.status !== 200) throw new Error(answer?.body ?? noServers);
        return { value: JSON.parse(answer.body), index: answer.header('x-consul-index') ?? '0' };
      };
      const follow = async (): Promise<void> => {
        for (let index = '0', failures = 0; !signal.aborted;) {
          try {
            const health = await read('/v1/health/node/', `&index=${index}&wait=${wait}`);
            const node = (await read('/v1/catalog/node/')).value as { Services: object | null } | null;
            const exists =
              node !== null &&
              (target.serviceId === '' || Object.hasOwn(node.Services ?? {}, target.serviceId));
            entry.view = { exists, checks: (health.value as readonly HealthRow[]).map(aliased) };
            [index, failures] = [health.index, 0];
          } catch (error) {
            index = '0';
            if (signal.aborted) return;
            if (++failures >= failuresMax)
              entry.view = { exists: false, checks: [], problem: (error as Error).message };
          }
          if (!signal.aborted) changed();
          await delay(failures === 0 ? pauseMs : retryMs, undefined, { signal }).catch(() => undefined);
        }
      };
      void follow();
      return () => {
        ended.abort();
        entry.followers -= 1;
        if (entry.followers === 0) views.delete(key);
      };
    },
  };
}

function aliased({ CheckID, ServiceID, Name, Status, Output, Type }: HealthRow): AliasedCheck {
  const status = Status === 'critical' || Status === 'warning' ? Status : 'passing';
  return {
    checkId: CheckID,
    serviceId: ServiceID,
    isAlias: Type === 'alias',
    name: Name,
    status,
    output: Output,
  };
}
