import { inTime } from '../../src/kernel/clock.ts';
import { askAll, failuresOf, liveGateways, olderAmong, repliesOf, serve } from '../calls/calls.ts';
import { calls, type ConsulSettings } from '../calls/table.ts';
import { readConsulSettings } from '../consul/read/read-settings.ts';
import { setKeysOf, settingOf } from '../consul/rules/agent-settings.ts';
import type { PartContext } from '../ports/parts.ts';
import type { SettingsStatus } from '../status.ts';

/** How long a client counts after it has resolved `consul.service.consul`. */
const resolverMs = 600_000;

/** `servesAnonymous`: whether clients without a token have asked for data lately. */
export function serveSettings(
  { gateway, settings, copier, consul, evidence }: PartContext,
  servesAnonymous: () => boolean,
): void {
  let last: { readonly atMs: number; readonly reading: Promise<ConsulSettings> } | undefined;
  let known: ConsulSettings = { kind: 'silent', why: 'Consul has not responded yet' };
  let isReading = false;
  serve(gateway, calls.settings, async ({ ageMsMax, waitMs }) => {
    const own = {
      setKeys: setKeysOf(settings.isSet),
      knowsAllKeys: true,
      apiPorts: settings.apiPorts ?? null,
      resolvesConsul: gateway.clock.monoMs() - (evidence.resolvedConsulMs?.() ?? -Infinity) < resolverMs,
      servesAnonymous: settings.acl.defaultToken === '' && servesAnonymous(),
    };
    if (!copier.isHere || consul === undefined) return { ...own, consul: null };
    const nowMs = gateway.clock.monoMs();
    if (last === undefined || (!isReading && (nowMs - last.atMs > ageMsMax || known.kind === 'silent'))) {
      isReading = true;
      const reading = readConsulSettings(
        consul.with({ priority: 'step' }),
        settings.server !== undefined,
      ).finally(() => (isReading = false));
      last = { atMs: nowMs, reading: reading.then((read) => (known = read)) };
    }
    return { ...own, consul: (await inTime(gateway.clock, waitMs, last.reading)) ?? known };
  });
}

/** The settings in which Consul departs from its default, and which the operator has not set at some gateway. */
export async function compareSettings(
  { gateway, phases }: PartContext,
  request: { readonly ageMsMax: number; readonly waitMs: number },
  without: readonly string[] = [],
): Promise<SettingsStatus> {
  const asked = liveGateways(gateway).filter(({ nodeName }) => !without.includes(nodeName));
  const answers = await askAll(gateway, asked, calls.settings, request);
  const told = [...repliesOf(answers)];
  const older = olderAmong(answers);
  const consul = told.flatMap(([, reply]) => reply.consul ?? [])[0];
  const silent = failuresOf(answers).filter(({ nodeName }) => !older.includes(nodeName));
  const partial = told.filter(([, { knowsAllKeys }]) => !knowsAllKeys).map(([name]) => name);
  const unchecked = [
    ...(partial.length > 0 ? [`${partial.join(', ')} run release 0.6, which compares fewer keys`] : []),
    ...(older.length > 0 ? [`${older.join(', ')} run an earlier release`] : []),
    ...silent.map(({ why }) => why),
    ...(consul === undefined && older.length === 0 ? ['no gateway has read them at Consul'] : []),
    ...(consul === undefined || consul.kind === 'read' ? [] : [consul.why]),
  ];
  const isPending =
    silent.length > 0 || (consul === undefined ? older.length === 0 : consul.kind === 'silent');
  if (consul?.kind !== 'read') return { missing: [], unchecked, isPending, lostDefaultToken: false };
  const unset = (consul.allDepartures ?? consul.departures)
    .map((departure) => ({
      ...departure,
      gateways: told
        .filter(([, { knowsAllKeys }]) => knowsAllKeys || settingOf(departure.key)?.isOfFirstList)
        .filter(([, { setKeys }]) => !setKeys.includes(departure.key))
        .map(([name]) => name),
    }))
    .filter(({ gateways }) => gateways.length > 0);
  const lostDefaultToken = consul.hasDefaultToken && told.some(([, { servesAnonymous }]) => servesAnonymous);
  // An upgrade of the gateways must not stop a migration that is under way.
  const missing = unset.filter(({ key }) => {
    const setting = settingOf(key);
    return setting?.refuses && (setting.isOfFirstList || phases.source?.comparesAllSettings);
  });
  const advised = unset.filter((each) => !missing.includes(each));
  const ports = [...new Set(consul.apiPorts)].filter((port) =>
    told.some(([, { apiPorts }]) => apiPorts?.includes(port) === false),
  );
  const refuses =
    phases.source?.comparesAllSettings === true && told.some(([, { resolvesConsul }]) => resolvesConsul);
  return {
    ...(ports.length > 0 && { closedPorts: { ports, refuses } }),
    missing,
    advised,
    unchecked,
    isPending,
    lostDefaultToken,
  };
}
