import { datacenterCells, datacenterTitles } from '../../../migration/datacenter-cells.ts';
import type { DatacenterRow, StatusBody } from '../../../migration/status.ts';
import { useLive } from '../live.ts';
import { List } from '../parts/list.tsx';
import { visible } from '../parts/text.ts';

const everyMs = 5000;

/** How far each datacenter of a federation is. It has a request of its own, so that a silent datacenter does not delay the page. */
export function Datacenters() {
  const { value, problem } = useLive<StatusBody>('/v1/grapevine/migration/status?datacenters', everyMs);
  const rows = value?.datacenters ?? [];
  if (rows.length === 0) return null;
  return (
    <div class={problem === undefined ? '' : 'stale'}>
      <h2>Datacenters</h2>
      <List
        label="Datacenters"
        rows={rows}
        keyOf={({ name }) => name}
        empty=""
        columns={datacenterTitles.map((title, at) => ({
          title,
          cell: (row: DatacenterRow) => visible(datacenterCells(row)[at] ?? ''),
        }))}
      />
    </div>
  );
}
