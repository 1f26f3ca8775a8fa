import type { MigrationSource, SourceAcl } from '../../src/state/migration/phases.ts';
import { getAcl } from '../../src/state/acl/values.ts';
import type { Command } from '../../src/state/command.ts';
import type { MigrationPart, PartContext, ConsulContext } from '../ports/parts.ts';
import { isFinished } from '../ports/is-over.ts';
import { storedDatacenter } from '../consul/cluster/source-traits.ts';
import { ruleAt } from './replica-phases.ts';
import { readSourceAcl } from '../acl/read-acl.ts';
import type { PartsStatus } from '../status.ts';
import { Task } from '../../src/kernel/task.ts';

/** How often Consul's identity is checked: until the fleet has agreed on a cluster, and afterwards. Milliseconds. */
const foundEveryMs = 2000;
const checkEveryMs = 15_000;

/**
 * Starts a migration: the copier records which cluster the fleet migrates, and writes the first rules, in `passthrough`.
 * Afterwards it keeps Consul's default ACL policy up to date, and reports if its `migration.source` names another cluster.
 */
export function openFounding(context: ConsulContext): MigrationPart<PartsStatus['founding']> {
  const { gateway, phases, copier, consul, identity } = context;
  let seenId: string | undefined;

  const hasOwnAcls = (): boolean => getAcl(gateway.view, 'bootstrap', '') !== undefined;

  const record = async (source: MigrationSource): Promise<void> => {
    const problem = await identity.record(source);
    if (problem !== undefined) throw new Error(problem);
  };

  const found = async (): Promise<void> => {
    const { id, agreed, isAgreed } = await identity.identify(consul.reader);
    const datacenter = storedDatacenter({ id, timeline: 0 }) ?? gateway.datacenter;
    if (id !== seenId && datacenter !== gateway.datacenter) {
      gateway.log.warn(
        { consul: datacenter, gateways: gateway.datacenter },
        "Consul's datacenter has another name, so no step forward can be made: see the gate source-datacenter",
      );
    }
    seenId = id;
    // Imported ACLs keep the default policy that they had.
    const known =
      agreed === undefined || (isAgreed && !hasOwnAcls()) ? await readSourceAcl(consul) : agreed.acl;
    if (agreed === undefined) {
      await record(withAcl({ id, timeline: 0 }, known));
    } else if (!isAgreed) {
      throw new Error(
        `migration.source names the cluster ${id}, but this fleet migrates from ${agreed.id}: correct ` +
          'migration.source, or keep the identity with migration.source_id if only servers were replaced',
      );
    } else if (agreed.acl !== known) {
      await record(withAcl(agreed, known));
    }
    for (const kind of ['kv', 'catalog'] as const) {
      if ((ruleAt(phases, kind, '')?.step ?? 0) > 0) continue;
      await propose(context, {
        kind: 'migration-step',
        of: kind,
        prefix: '',
        phase: 'passthrough',
        expectStep: 0,
        reason: 'the first start with a source',
        overridden: [],
        fences: [],
      });
    }
  };

  const task = new Task(gateway.clock, {
    round: async () => {
      if (copier.isThisGateway && !isFinished(context)) await found();
      return phases.source === undefined ? foundEveryMs : checkEveryMs;
    },
    retryMs: foundEveryMs,
    onProblem: (problem) => gateway.log.warn({ problem }, 'the source of the migration'),
  });

  return {
    start: task.start,
    stop: task.stop,
    status: () => ({ seenId: seenId ?? null, problem: task.problem ?? null }),
  };
}

/** Rejects where the command is refused. */
async function propose({ gateway }: PartContext, command: Command): Promise<void> {
  const outcome = await gateway.propose(command);
  if (outcome.kind === 'refused') throw new Error(outcome.message);
  if (outcome.kind === 'not-owned') throw new Error('the owner of the root zone cannot be reached');
}

function withAcl({ id, timeline }: MigrationSource, acl: SourceAcl | undefined): MigrationSource {
  return acl === undefined ? { id, timeline } : { id, timeline, acl };
}
