import type { FleetStatus, Group, Member, ServiceSummary, Zone } from '../consul.ts';
import { isDenied, useLive } from '../live.ts';
import { MigrationSummary } from '../migration/summary.tsx';
import { Chip } from '../parts/chip.tsx';
import { Copies } from '../parts/copies.tsx';
import { CutCosts } from '../parts/cut-costs.tsx';
import { Link } from '../parts/link.tsx';
import { Loaded } from '../parts/loaded.tsx';
import { Prose } from '../parts/prose.tsx';
import { visible, zoneName } from '../parts/text.ts';
import { useGatewayFacts } from '../permissions.ts';
import type { StatusBody } from '../../../migration/status.ts';
import { migrationProblems, textsOf, unreadMigration } from '../../../migration/status-troubles.ts';
import { OwnedByConsul } from '../migration/owned-by-consul.tsx';
import { StartPage } from './start.tsx';
import { FailingServices, useFailingServices } from '../parts/failing-services.tsx';
import { plural } from '../../../compat/text/format.ts';

const statusEveryMs = 1000;

/** This many gateways and zones of a region are drawn. The page of gateways lists all. */
const drawnMax = 12;

/** The fleet as a picture: each region with its groups, leaders and zones, and what needs attention. */
export function OverviewPage() {
  const status = useLive<FleetStatus>('/v1/grapevine/status', statusEveryMs);
  const { migrates } = useGatewayFacts();
  const migration = useLive<StatusBody>(migrates ? '/v1/grapevine/migration/status' : undefined);
  const failing = useFailingServices();
  const troubles =
    migration.problem === undefined
      ? migration.value && migrationProblems(migration.value)
      : unreadMigration(migration.problem.text);
  if (isDenied(status.problem)) {
    return (
      <>
        <h2>Overview</h2>
        <StartPage />
      </>
    );
  }
  return (
    <div class={status.problem === undefined || status.value === undefined ? '' : 'stale'}>
      <h2>Overview</h2>
      <Loaded of={status}>
        {(fleet) => {
          const regions = [...new Set(fleet.Members.map(({ Region }) => Region))].toSorted();
          const problems = [...fleet.Problems, ...textsOf(troubles ?? [], true)];
          if (failing.problem !== undefined)
            problems.push(`The health of services cannot be read: ${failing.problem.text}`);
          const services = failing.value ?? [];
          const isKnown =
            problems.length + services.length > 0 ||
            (failing.value !== undefined && (!migrates || troubles !== undefined));
          return (
            <>
              {isKnown && <Attention problems={problems} services={services} />}
              <OwnedByConsul />
              <div class="regions">
                {regions.map((region) => (
                  <RegionCard key={region} region={region} fleet={fleet} />
                ))}
              </div>
              {regions.length > 1 && (
                <p class="gossip">
                  <span>
                    Every region gets all changes by gossip. No write waits for another region’s vote.
                  </span>
                </p>
              )}
              <CutCosts />
              {migration.value && <MigrationSummary status={migration.value} />}
              <Copies copies={fleet.Copies} />
            </>
          );
        }}
      </Loaded>
    </div>
  );
}

function Attention({
  problems,
  services,
}: {
  readonly problems: readonly string[];
  readonly services: readonly ServiceSummary[];
}) {
  const isFine = problems.length + services.length === 0;
  return (
    <div role="status" class={`notice ${isFine ? 'good' : 'bad'}`}>
      <strong>{isFine ? 'Nothing needs attention.' : 'Needs attention'}</strong>
      {!isFine && (
        <ul class="actions">
          <FailingServices of={services} />
          {problems.map((problem) => (
            <li key={problem}>
              <Prose text={problem} />
            </li>
          ))}
        </ul>
      )}
    </div>
  );
}

function RegionCard({ region, fleet }: { readonly region: string; readonly fleet: FleetStatus }) {
  const groups = fleet.Groups.filter(({ Region }) => Region === region);
  const seated = new Set(groups.flatMap(({ Servers }) => Servers.map(({ Name }) => Name)));
  const members = fleet.Members.filter(({ Region, State }) => Region === region && State !== 'left');
  const others = members.filter(({ Name }) => !seated.has(Name));
  const ownedBy = (ids: readonly string[]): readonly Zone[] =>
    fleet.Zones.filter(({ OwnerID }) => ids.includes(OwnerID));
  return (
    <section class="card region" aria-label={`Region ${visible(region)}`}>
      <h3>Region {visible(region)}</h3>
      <p class="hint">{distance(members, fleet)}</p>
      {groups.map((group) => (
        <div key={group.ID} class="group">
          <p>
            <strong>Group {visible(group.Name)}</strong> <Tolerance group={group} />
          </p>
          <ul class="servers">
            {group.Servers.toSorted((a, b) => a.Name.localeCompare(b.Name)).map(({ Name, Alive }) => (
              <Server
                key={Name}
                name={Name}
                role={Name === group.Leader ? 'leader' : 'standby'}
                state={stateOf(members, Name, Alive)}
              />
            ))}
          </ul>
          <Zones zones={ownedBy([group.ID])} all={fleet.Zones} />
        </div>
      ))}
      {others.length > 0 && (
        <div class="group none">
          <p>
            <strong>In no group</strong>
          </p>
          <ul class="servers">
            {[
              ...others.filter(({ State }) => State !== 'alive'),
              ...others.filter(({ State }) => State === 'alive'),
            ]
              .slice(0, drawnMax)
              .map(({ Name, State }) => (
                <Server key={Name} name={Name} role="gateway" state={State} />
              ))}
          </ul>
          <More count={others.length} noun="gateway" />
          <Zones zones={ownedBy(others.map(({ ID }) => ID))} all={fleet.Zones} />
        </div>
      )}
    </section>
  );
}

/** A group misses a server sooner than gossip declares it failed. */
function stateOf(members: readonly Member[], name: string, isAliveInGroup: boolean): string {
  const state = members.find(({ Name }) => Name === name)?.State ?? 'left';
  return state === 'alive' && !isAliveInGroup ? 'unreachable' : state;
}

/** How far the region is from the gateway that serves this page, and how old this gateway's copy of its writes is. */
function distance(members: readonly Member[], { Origins }: FleetStatus): string {
  if (members.some(({ Self }) => Self)) return 'This gateway’s region';
  const live = members.filter(({ State }) => State === 'alive');
  const trips = live.flatMap(({ RTTMs }) => RTTMs ?? []);
  const logs = Origins.filter(({ Region, Active }) => Active && Region === members[0]?.Region);
  // The log of a dead server only ages, which says nothing about the link to a region that still responds.
  const isDead = (name: string): boolean =>
    members.some(({ Name, State }) => Name === name && State !== 'alive');
  const ages = logs
    .filter(({ Node }) => live.length === 0 || !isDead(Node))
    .flatMap(({ AgeMs }) => AgeMs ?? []);
  const missing = logs.reduce((sum, { Missing }) => sum + Missing, 0);
  return [
    live.length === 0 && 'Not reachable',
    trips.length > 0 && `Round trip ${Math.round(Math.min(...trips))} ms`,
    ages.length > 0 && `lag at most ${(Math.max(...ages) / 1000).toFixed(1)} s`,
    missing > 0 && `${plural(missing, 'change')} missing`,
  ]
    .filter(Boolean)
    .join(', ');
}

function Tolerance({ group: { FailureTolerance: failures, Leader } }: { readonly group: Group }) {
  if (failures < 0) return <Chip tone="bad">no majority</Chip>;
  if (Leader === '') return <Chip tone="bad">no leader</Chip>;
  return <Chip tone={failures > 0 ? 'good' : 'unknown'}>tolerates {plural(failures, 'failure')}</Chip>;
}

function Server({
  name,
  role,
  state,
}: {
  readonly name: string;
  readonly role: string;
  readonly state: string;
}) {
  const isAlive = state === 'alive';
  return (
    <li class={isAlive ? role : 'down'}>
      <span>{visible(name)}</span> <span class="hint">{isAlive ? role : visible(state)}</span>
    </li>
  );
}

function Zones({ zones, all }: { readonly zones: readonly Zone[]; readonly all: readonly Zone[] }) {
  if (zones.length === 0) return <p class="hint">Owns no zone</p>;
  return (
    <>
      <p class="chips">
        <span class="hint">Owns</span>
        {zones.slice(0, drawnMax).map((zone) => (
          <Chip key={zoneName(zone, all)} tone={zone.Problem === '' ? 'off' : 'bad'}>
            {zoneName(zone, all)}
            {zone.Problem !== '' && ': refused'}
          </Chip>
        ))}
      </p>
      <More count={zones.length} noun="zone" />
    </>
  );
}

function More({ count, noun }: { readonly count: number; readonly noun: string }) {
  if (count <= drawnMax) return null;
  return (
    <p class="hint">
      <Link to={{ page: 'members', name: '' }}>All {plural(count, noun)}</Link>
    </p>
  );
}
