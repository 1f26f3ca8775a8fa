import type { FleetStatus, Group, Member } from '../consul.ts';
import { useLive } from '../live.ts';
import { OwnedByConsul } from '../migration/owned-by-consul.tsx';
import { Chip } from '../parts/chip.tsx';
import { List } from '../parts/list.tsx';
import { Loaded } from '../parts/loaded.tsx';
import { plural, visible, zoneName } from '../parts/text.ts';
import { Copies } from '../parts/copies.tsx';

export function MembersPage() {
  const status = useLive<FleetStatus>('/v1/grapevine/status');
  return (
    <Loaded of={status}>
      {({ Members, Groups, Zones, Origins, Copies: copies }) => (
        <>
          <h2>Gateways</h2>
          {regionsOf(Members).map((region) => (
            <section key={region} aria-label={`Region ${visible(region)}`}>
              <h3>{region === '' ? 'No region' : visible(region)}</h3>
              <List
                label={`Gateways of ${visible(region) || 'no region'}`}
                rows={Members.filter(({ Region }) => Region === region)}
                keyOf={({ Name }) => Name}
                empty="No gateways"
                columns={[
                  {
                    title: 'Gateway',
                    cell: ({ Name, Self }) => `${visible(Name)}${Self ? ' (this one)' : ''}`,
                  },
                  { title: 'State', cell: ({ State }) => <StateChip state={State} /> },
                  { title: 'Address', cell: ({ Addr }) => <code>{visible(Addr)}</code> },
                  { title: 'Round trip', cell: ({ RTTMs }) => (RTTMs === null ? '' : `${RTTMs} ms`) },
                  { title: 'Replicated to this gateway', cell: ({ Name }) => freshness(Origins, Name) },
                ]}
              />
            </section>
          ))}
          {Groups.length > 0 && <GroupList groups={Groups} />}
          <h2>Zones</h2>
          <OwnedByConsul />
          <p class="hint">The owner of a zone applies every write to its keys. All gateways can read them.</p>
          <List
            label="Zones"
            rows={Zones}
            keyOf={({ Prefix, ExternalNodes }) => `${ExternalNodes} ${Prefix}`}
            empty="This datacenter was not founded"
            columns={[
              { title: 'Keys', cell: (zone) => <strong>{zoneName(zone, Zones.length)}</strong> },
              { title: 'Owner', cell: ({ Owner }) => visible(Owner) },
              { title: 'Region', cell: ({ Region }) => visible(Region) },
              {
                title: 'Standbys',
                cell: ({ Standbys }) => (Standbys === 0 ? 'no standby' : String(Standbys)),
              },
              {
                title: 'Writes',
                cell: ({ Ready, Reachable, Problem }) =>
                  Ready && Reachable ? (
                    <Chip tone="good">accepted</Chip>
                  ) : (
                    <>
                      <Chip tone="bad">refused</Chip> {visible(Problem)}
                    </>
                  ),
              },
            ]}
          />
          <Copies copies={copies} />
        </>
      )}
    </Loaded>
  );
}

function GroupList({ groups }: { readonly groups: readonly Group[] }) {
  const servers = ({ Servers }: Group): string =>
    Servers.map(({ Name, Alive }) => `${visible(Name)}${Alive ? '' : ' (failed)'}`).join(', ');
  return (
    <>
      <h2>Groups</h2>
      <p class="hint">A group accepts writes for its zones while a majority of its servers is alive.</p>
      <List
        label="Groups"
        rows={groups}
        keyOf={({ Name }) => Name}
        empty="No groups"
        columns={[
          { title: 'Group', cell: ({ Name }) => <strong>{visible(Name)}</strong> },
          { title: 'Region', cell: ({ Region }) => visible(Region) },
          { title: 'Leader', cell: ({ Leader }) => visible(Leader) || <Chip tone="bad">none</Chip> },
          { title: 'Servers', cell: servers },
          {
            title: 'Tolerates',
            cell: ({ FailureTolerance: failures }) => (
              <Chip tone={failures > 0 ? 'good' : 'bad'}>
                {failures < 0 ? 'no majority' : plural(failures, 'failure')}
              </Chip>
            ),
          },
        ]}
      />
    </>
  );
}

function regionsOf(members: readonly Member[]): readonly string[] {
  return [...new Set(members.map(({ Region }) => Region))].toSorted();
}

function StateChip({ state }: { readonly state: string }) {
  const tone = state === 'alive' ? 'good' : state === 'failed' ? 'bad' : 'unknown';
  return <Chip tone={tone}>{visible(state)}</Chip>;
}

/** How far this gateway has what another one wrote. */
function freshness(logs: FleetStatus['Origins'], name: string): string {
  const missing = logs.filter(({ Node }) => Node === name).reduce((sum, log) => sum + log.Missing, 0);
  return missing === 0 ? 'up to date' : `${plural(missing, 'change')} missing`;
}
