import { List } from '../parts/list.tsx';
import { visible } from '../parts/text.ts';
import { count } from './format.ts';
import type { View } from './status.ts';

/** How many hosts run a light agent, and which still run Consul's. Nothing where there are neither. */
export function Hosts({ view: { hosts } }: { readonly view: View }) {
  const { swapped, left, names } = hosts;
  if (swapped + (left ?? 0) === 0) return null;
  return (
    <>
      <h2>Hosts</h2>
      <p>
        {count(swapped)} swapped; {left === null ? 'Consul does not tell how many are' : count(left)} left.
        {left !== null && names.length < left && ` ${count(names.length)} of them are listed.`}
      </p>
      {names.length > 0 && (
        <List
          label="Hosts that are left"
          rows={names}
          keyOf={(name) => name}
          empty=""
          columns={[{ title: "Runs Consul's agent", cell: visible }]}
        />
      )}
    </>
  );
}
