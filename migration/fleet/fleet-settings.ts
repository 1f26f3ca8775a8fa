import { inTime } from '../../src/kernel/clock.ts';
import { consulSettingsFields, settingsFlags } from '../../src/kernel/last-release.ts';
import { askAll, failuresOf, liveGateways, repliesOf, serve } from '../calls/calls.ts';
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
      ...settingsFlags,
      apiPorts: settings.apiPorts ?? null,
      resolvesConsul: gateway.clock.monoMs() - (evidence.resolvedConsulMs?.() ?? -Infinity) < resolverMs,
      servesAnonymous: settings.acl.defaultToken === '' && servesAnonymous(),
    };
    if (!copier.isThisGateway || consul === undefined) return { ...own, consul: null };
    const nowMs = gateway.clock.monoMs();
    if (last === undefined || (!isReading && (nowMs - last.atMs > ageMsMax || known.kind === 'silent'))) {
      isReading = true;
      const reading = readConsulSettings(
        consul.with({ priority: 'step' }),
        settings.server !== undefined,
      ).finally(() => (isReading = false));
      last = { atMs: nowMs, reading: reading.then((read) => (known = read)) };
    }
    const read = (await inTime(gateway.clock, waitMs, last.reading)) ?? known;
    return { ...own, consul: { ...consulSettingsFields, ...read } };
  });
}

/** The settings in which Consul departs from its default, and which the operator has not set at some gateway. */
export async function compareSettings(
  { gateway }: PartContext,
  request: { readonly ageMsMax: number; readonly waitMs: number },
  without: readonly string[] = [],
): Promise<SettingsStatus> {
  const asked = liveGateways(gateway).filter(({ nodeName }) => !without.includes(nodeName));
  const answers = await askAll(gateway, asked, calls.settings, request);
  const told = [...repliesOf(answers)];
  const consul = told.flatMap(([, reply]) => reply.consul ?? [])[0];
  const silent = failuresOf(answers);
  const unchecked = [
    ...silent.map(({ why }) => why),
    ...(consul === undefined ? ['no gateway has read them at Consul'] : []),
    ...(consul === undefined || consul.kind === 'read' ? [] : [consul.why]),
  ];
  const isPending = silent.length > 0 || consul === undefined || consul.kind === 'silent';
  if (consul?.kind !== 'read') return { missing: [], unchecked, isPending, lostDefaultToken: false };
  const unset = consul.allDepartures
    .map((departure) => ({
      ...departure,
      gateways: told.filter(([, { setKeys }]) => !setKeys.includes(departure.key)).map(([name]) => name),
    }))
    .filter(({ gateways }) => gateways.length > 0);
  const lostDefaultToken = consul.hasDefaultToken && told.some(([, { servesAnonymous }]) => servesAnonymous);
  const missing = unset.filter(({ key }) => settingOf(key)?.refuses);
  const advised = unset.filter((each) => !missing.includes(each));
  const ports = [...new Set(consul.apiPorts)].filter((port) =>
    told.some(([, { apiPorts }]) => apiPorts?.includes(port) === false),
  );
  const refuses = told.some(([, { resolvesConsul }]) => resolvesConsul);
  return {
    ...(ports.length > 0 && { closedPorts: { ports, refuses } }),
    ...(consul.isCleanupOff === true && { isCleanupOff: true }),
    missing,
    advised,
    unchecked,
    isPending,
    lostDefaultToken,
  };
}
