import { autopilotDifferences, type Autopilot } from '../../../compat/wire/autopilot.ts';
import { plural } from '../../../compat/text/format.ts';
import type { Consul } from '../consul.ts';
import { decodeObject, stringOf } from './decode.ts';
import { read, readList, type Reading } from './inventory.ts';

type Asked = Pick<Consul, 'ask'>;

/** A line for each table that is not copied and not empty, or cannot be read. `autopilot`: the settings that the gateways have. */
export async function uncopiedState(
  consul: Asked,
  autopilot: Autopilot,
  isSwapped = false,
): Promise<readonly string[]> {
  const lines = await Promise.all([
    autopilotLines(consul, autopilot, isSwapped),
    coordinateLines(consul),
    authorityLines(consul),
  ]);
  return lines.flat();
}

async function autopilotLines(consul: Asked, own: Autopilot, isSwapped: boolean): Promise<readonly string[]> {
  const body = await read(consul, '/v1/operator/autopilot/configuration');
  const stored = body.ok ? decodeObject(body.value.toString()) : body;
  if (!stored.ok) return [`autopilot's settings are not copied, and could not be read: ${stored.error}`];
  // A swap may advise to turn the cleanup off for a while. The status reminds of that.
  const changes = autopilotDifferences(stored.value ?? {}, own).filter(
    (line) => !isSwapped || line !== 'cleanup_dead_servers = false',
  );
  return changes.length === 0
    ? []
    : [
        `autopilot's settings are not copied from Consul: add autopilot { ${changes.join(', ')} } to the files of each gateway`,
      ];
}

/** Agents have their coordinates from gossip, and the gateways make their own for them. */
async function coordinateLines(consul: Asked): Promise<readonly string[]> {
  const names = (
    list: Reading<readonly Parameters<typeof stringOf>[0][]>,
    field: string,
  ): readonly string[] => (list.ok ? list.value.map((each) => stringOf(each, field)) : []);
  const [placed, members] = await Promise.all([
    readList(consul, '/v1/coordinate/nodes'),
    readList(consul, '/v1/agent/members'),
  ]);
  const agents = new Set(names(members, 'Name'));
  const external = members.ok ? names(placed, 'Node').filter((node) => !agents.has(node)) : [];
  return external.length === 0
    ? []
    : [
        `the coordinates of ${plural(external.length, 'external node')} are not copied: after the catalog's cutover, ?near and queries with Near ` +
          'sort such a node last until its monitor writes its coordinate again',
      ];
}

/** Consul makes an authority of its own by default, so only another provider shows that somebody has set one up. */
async function authorityLines(consul: Asked): Promise<readonly string[]> {
  const body = await read(consul, '/v1/connect/ca/roots');
  if (!body.ok || !/"Name":\s*"(?!Consul CA)/.test(body.value.toString())) return [];
  return ["the service mesh's certificate authority is not copied: the gateways issue no certificates"];
}
