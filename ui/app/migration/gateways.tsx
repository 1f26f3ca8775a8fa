import { Chip } from '../parts/chip.tsx';
import { List } from '../parts/list.tsx';
import { visible } from '../parts/text.ts';
import { count } from './format.ts';
import type { Gateway, View } from './status.ts';

/** What each gateway does in the migration. */
export function Gateways({ view: { gateways, copier } }: { readonly view: View }) {
  return (
    <List
      label="Gateways"
      rows={gateways}
      keyOf={({ name }) => name}
      empty="No gateways"
      columns={[
        {
          title: 'Gateway',
          cell: ({ name, alive }) => (
            <>
              {visible(name)} {alive ? <Chip tone="good">alive</Chip> : <Chip tone="bad">not reachable</Chip>}{' '}
              {name === copier && <Chip tone="off">runs the replication</Chip>}
            </>
          ),
        },
        { title: 'Dual writes in progress', cell: ({ open }) => (open === null ? '' : count(open)) },
        { title: 'Keys to repair', cell: ({ repairs }) => (repairs === 0 ? '' : count(repairs)) },
        { title: 'Activity', cell: (gateway) => visible(doing(gateway)) },
      ]}
    />
  );
}

function doing(gateway: Gateway): string {
  const { answers, problem, hasSource, known, busy, stage, lastMove, repairProblem } = gateway;
  if (!answers) return problem ?? 'does not respond';
  if (!hasSource) return 'has no migration.source: it refuses the requests that Consul serves';
  if (!known) return 'has not received the newest steps yet';
  if (busy !== null) return `makes a step: ${busy}${stage === null ? '' : ` (${stage})`}`;
  return repairProblem ?? (lastMove === null ? '' : `last cutover or rollback: ${lastMove}`);
}
