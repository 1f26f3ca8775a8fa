import type { TopBody, TopRow } from '../../../compat/incident/bodies.ts';
import { useLive } from '../live.ts';
import { type Column, List } from '../parts/list.tsx';
import { Loaded } from '../parts/loaded.tsx';
import { Notes } from '../parts/prose.tsx';
import { visible } from '../parts/text.ts';
import { plural } from '../../../compat/text/format.ts';

const everyMs = 2000;

const keyOf = ({ Type, Name }: TopRow): string => `${Type} ${Name}`;
const number = (title: string, field: 'Requests' | 'PerSecond' | 'Refused'): Column<TopRow> => ({
  title,
  cell: (row) => row[field].toLocaleString('en'),
});
const who: readonly Column<TopRow>[] = [
  { title: 'Kind', cell: ({ Type }) => <span class="hint">{Type}</span> },
  {
    title: 'Name',
    cell: ({ Name, Description }) => visible(Description ? `${Name} (${Description})` : Name),
  },
];

/** As `grapevine top`. */
export function TopPage() {
  return (
    <>
      <h2>Clients</h2>
      <Loaded of={useLive<TopBody>('/v1/grapevine/top', everyMs)}>
        {(top) => (
          <>
            <p class="hint">
              Requests of the last {plural(top.Seconds, 'second')} at {plural(top.Gateways.length, 'gateway')}
              .
            </p>
            <Notes of={top.Notes} />
            <h3>Busiest</h3>
            <List
              label="Busiest"
              rows={top.Busiest}
              keyOf={keyOf}
              empty="No request was made"
              columns={[
                ...who,
                number('Requests', 'Requests'),
                number('Per second', 'PerSecond'),
                { title: 'Mostly', cell: ({ Mostly }) => Mostly },
              ]}
            />
            <h3>Most refused</h3>
            <List
              label="Most refused"
              rows={top.MostRefused}
              keyOf={keyOf}
              empty="No request was refused"
              columns={[
                ...who,
                number('Refused', 'Refused'),
                number('Requests', 'Requests'),
                { title: 'Mostly with', cell: ({ RefusedWith }) => RefusedWith },
              ]}
            />
          </>
        )}
      </Loaded>
    </>
  );
}
