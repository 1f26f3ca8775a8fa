import type { FleetStatus, Group, Member } from '../consul.ts';
import { useLive } from '../live.ts';
import { OwnedByConsul } from '../migration/owned-by-consul.tsx';
import { Chip } from '../parts/chip.tsx';
import { List } from '../parts/list.tsx';
import { Loaded } from '../parts/loaded.tsx';
import { visible, zoneName } from '../parts/text.ts';
import { Copies } from '../parts/copies.tsx';
import { plural } from '../../../compat/text/format.ts';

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
                  { title: 'Round trip', cell: roundTrip },
                  { title: 'Replicated to this gateway', cell: (member) => freshness(Origins, member) },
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
              { title: 'Keys', cell: (zone) => <strong>{zoneName(zone, Zones)}</strong> },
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

function roundTrip({ RTTMs, State, Self }: Member): string {
  return RTTMs === null || State !== 'alive' || Self ? '' : `${RTTMs.toFixed(RTTMs < 10 ? 1 : 0)} ms`;
}

/** Whether this gateway has all that a member wrote. A member that does not respond may have written more. */
function freshness(logs: FleetStatus['Origins'], { Name, State }: Member): string {
  const missing = logs.filter(({ Node }) => Node === Name).reduce((sum, log) => sum + log.Missing, 0);
  if (missing > 0) return `${plural(missing, 'change')} missing`;
  return State === 'alive' ? 'up to date' : 'until the last contact';
}
