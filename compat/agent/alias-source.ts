import { livePartsOfNode, checkValue, getNode, getService } from '../../src/state/catalog/catalog.ts';
import { serfHealth } from '../../src/state/catalog/find-check.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { CommitListener } from '../../src/runtime/drive-loop.ts';
import type { ReadView } from '../../src/state/store.ts';
import { topic } from '../../src/state/topics.ts';
import type { CheckValue } from '../../src/state/values.ts';
import type { AliasedCheck, AliasTarget, AliasView } from '../checks/alias.ts';
import type { AliasSource } from '../checks/check-runner.ts';

export interface AliasSourceOptions {
  readonly view: ReadView;
  readonly onCommit: (listener: CommitListener) => () => void;
  /** For other nodes. Default: `view`. */
  readonly remote?: AliasSource | undefined;
  readonly isOwnNode: (node: string) => boolean;
  /** The agent's own checks with their current results, which may be newer than the catalog's. */
  readonly ownChecks: () => Iterable<CheckValue>;
  readonly hasOwnService: (id: string) => boolean;
  readonly onOwnChange: (listener: () => void) => () => void;
}

/** Gives alias checks what they need: the agent's own checks directly, those of other nodes from the catalog. */
export function catalogAliases(options: AliasSourceOptions): AliasSource {
  const { view, onCommit, remote, isOwnNode, ownChecks, hasOwnService, onOwnChange } = options;
  return {
    view: ({ node, serviceId }) =>
      isOwnNode(node)
        ? { exists: serviceId === '' || hasOwnService(serviceId), checks: [...ownChecks()].map(aliased) }
        : remote === undefined
          ? remoteView(view, { node, serviceId })
          : remote.view({ node, serviceId }),
    subscribe: ({ node, serviceId }, changed) => {
      if (isOwnNode(node)) return onOwnChange(changed);
      if (remote !== undefined) return remote.subscribe({ node, serviceId }, changed);
      const wanted = topic.node(node);
      return onCommit((touched) => {
        if (touched.has(wanted)) changed();
      });
    },
  };
}

function remoteView(view: ReadView, { node, serviceId }: AliasTarget): AliasView {
  const checks: AliasedCheck[] = [];
  for (const row of livePartsOfNode(view, Kind.check, node))
    if (row.value !== null) checks.push(aliased(checkValue(row)));
  const health = serfHealth(view, node);
  if (health !== undefined && !checks.some(({ checkId }) => checkId === health.checkId)) {
    checks.push(aliased(health));
  }
  const exists =
    getNode(view, node) !== undefined &&
    (serviceId === '' || getService(view, node, serviceId) !== undefined);
  return { exists, checks };
}

/** The catalog accepts any status. As in Consul, an alias treats all but critical and warning as passing. */
function aliased({ checkId, serviceId, name, status, output, type }: CheckValue): AliasedCheck {
  const known = status === 'critical' || status === 'warning' ? status : 'passing';
  return { checkId, serviceId, isAlias: type === 'alias', name, status: known, output };
}
