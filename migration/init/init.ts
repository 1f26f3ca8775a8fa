import { autopilotDefaults, type Autopilot } from '../../compat/wire/autopilot.ts';
import { closingPortsText } from './closing-ports.ts';
import { uncopiedState } from '../consul/read/uncopied-state.ts';
import { randomBytes } from 'node:crypto';
import {
  chmodSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  realpathSync,
  writeFileSync,
} from 'node:fs';
import { isIP } from 'node:net';
import { basename, dirname, join, resolve } from 'node:path';
import { z } from 'zod';
import { connectionFlags, type ClientFlags } from '../../compat/client/client-flags.ts';
import { settingsPrefix, smallIndexesAdvice } from '../../compat/http/small-indexes.ts';
import { plural, shellWord, shownKey } from '../../compat/text/format.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';
import { agentSelfOf, apiPortsOf, cautionsOf, type AgentSelf } from '../consul/rules/agent-settings.ts';
import type { Api } from '../../compat/client/api.ts';
import { agentApi, readerOf } from '../swap/agent-api.ts';
import { meshFederationFindings, readSite, readWan, type Member, type Site } from '../swap/server/site.ts';
import { checkThisServer, findThisServer, isInContainer, readOnlyText } from './this-server.ts';
import { addRegions } from './add-regions.ts';
import { cpuLines, measureCpu } from './cpu-room.ts';
import { siteText, readFarSites, unknownDistances } from './far-hosts.ts';
import { claimGossipKey, readOthers, type OtherDatacenter } from './federation.ts';
import { fileLines, inPlace, type Federation } from './in-place.ts';
import { ensureMigrationToken } from './migration-token.ts';
import { printedStep, withoutAddress, type PrintedStep, type Runner } from './printed-steps.ts';
import { commandsWith, isPlainAddress, scriptsOf } from './scripts.ts';
import { separate, type SeparateBasis } from './separate.ts';
import type { Basis, Region, Way } from './way.ts';
import { joinHostPort } from '../../src/kernel/host-port.ts';
import { containerProblem, devText, findPlatform } from './containers.ts';
import { mountedFile } from './container-image.ts';
import { gatewayDirectory } from '../swap/container.ts';

export interface InitOptions extends ClientFlags {
  readonly directory: string;
  /** Empty: in place. */
  readonly regions: readonly Region[];
  /** Grapevine's, of this release. */
  readonly image: string;
}

export interface Made {
  readonly files: readonly string[];
  readonly steps: readonly (Pick<PrintedStep, 'text' | 'commands'> & Partial<PrintedStep>)[];
  /** Whether Consul's containers get a new image, so that no machine needs Grapevine's package. */
  readonly isInContainers?: boolean;
  /** Empty where Consul does not run as consul.service. */
  readonly scripts: readonly string[];
  /** What is left to type with the scripts, in its order. */
  readonly commands: readonly string[];
  /** By the dry run on this server. */
  readonly isRefused?: boolean;
}

const regionExample = '-region eu=10.0.0.1,10.0.0.2,10.0.0.3 -region us=10.1.0.1,10.1.0.2,10.1.0.3';

/** `migrate init`. At Consul it creates a token with its policy, and in a federation one key. It overwrites no file, and prints no secret. @throws StartupError */
export async function init(options: InitOptions, say: (line: string) => void): Promise<Made> {
  const { directory, regions } = options;
  const consul = agentApi(options, process.env);
  const body = await consul.checked('/v1/agent/self', z.looseObject({ Stats: z.looseObject({}) }));
  const self = agentSelfOf(JSON.stringify(body));
  if (self === undefined) throw new StartupError('that address does not respond as an agent of Consul');
  const written = (way: Way, runner: Runner, scriptDirectory: string, accessor?: string): Made => {
    for (const [path, lines] of way.files) say(writeOnce(path, `${lines.join('\n')}\n`));
    const scripts =
      runner.kind === 'systemd'
        ? scriptsOf(way.steps, {
            directory: scriptDirectory,
            functions: readFileSync(
              join(dirname(realpathSync(process.argv[1] ?? '')), 'script-functions.sh'),
              'utf8',
            ),
            hasAcls: self.fields('ACLsEnabled') === true,
            tokenFile: options.tokenFile,
            accessor,
          })
        : [];
    for (const { path, text } of scripts) say(writeOnce(path, text, 0o700));
    for (const warning of way.warnings ?? []) say(`Warning: ${warning}.`);
    const steps = way.steps
      .filter((step) => step.kind !== 'swap-hosts' || step.hosts.length > 0)
      .map((step) => printedStep(step, runner));
    return {
      files: [...way.files.keys()],
      steps,
      scripts: scripts.map(({ path }) => path),
      commands: commandsWith(scripts, steps),
    };
  };
  if ('grapevine' in body.Stats && regions.length > 0) {
    const way = await addRegions(consul, self, { directory, regions, flags: connectionFlags(options) });
    say('A gateway responds at that address, so these files add to its fleet.');
    return written(way, { kind: 'systemd' }, join(directory, String(self.fields('Datacenter'))));
  }
  if ('grapevine' in body.Stats && !existsSync(join(directory, 'gossip.key')))
    throw new StartupError(
      'a gateway responds at that address, so the migration has begun. New files would have another gossip key. After "migrate finish", -region adds a region',
    );
  if ('grapevine' in body.Stats && String(self.fields('DataDir')) === join('/consul/data', gatewayDirectory))
    throw new StartupError(
      'these containers run the image with Grapevine already. Go on with "grapevine migrate run" (docs/runbook.md#in-containers)',
    );
  const planned = options.regions.flatMap(({ addresses }) => addresses);
  const [site, datacenter] = [
    forSsh(await readSite(consul), planned, say),
    String(self.fields('Datacenter')),
  ];
  const others = (await readOthers(consul, datacenter)).map((each) => ({
    ...each,
    site: each.site && forSsh(each.site, planned, say),
  }));
  if (others.length > 0 && !self.isServer)
    throw new StartupError(
      `only a server knows the other datacenters' servers: point -http-addr at one, such as ${site.servers[0]?.address}`,
    );
  const here = 'grapevine' in body.Stats ? undefined : await findThisServer(self);
  const isContained = isInContainer(self, here);
  if (isContained && regions.length === 0 && self.fields('DevMode') === true) {
    say(devText);
    return { files: [], steps: [], scripts: [], commands: [] };
  }
  const container = isContained ? containerProblem(self.fields, others.length > 0) : undefined;
  const against = [
    ...[...site.findings, ...meshFederationFindings(self.fields)].flatMap(({ level, text }) =>
      level === 'note' ? [] : text,
    ),
    ...[isContained ? container : readOnlyText(here)].filter((text) => text !== undefined),
  ];
  for (const each of [{ name: datacenter, site }, ...others])
    if (each.site !== undefined)
      say(
        `Consul has ${plural(each.site.servers.length, 'server')} and ${plural(each.site.hosts.length, 'host')} in ${each.name}.`,
      );
  const farSites = site.hosts.length === 0 ? [] : await readFarSites(consul, datacenter, site);
  if (farSites === undefined) say(unknownDistances);
  for (const farSite of farSites ?? [])
    say(`Far from the servers: ${siteText(farSite)}. They need gateways of their own to work during a cut.`);
  for (const each of [{ name: datacenter, site }, ...others])
    for (const { level, text } of each.site?.findings ?? [])
      if (level === 'note') say(`Warning: ${others.length > 0 ? `in ${each.name}, ` : ''}${text}.`);
  for (const text of against) say(`It cannot be migrated in place: ${text}.`);
  if (against.length > 0 && regions.length === 0)
    throw new StartupError(
      `nothing was changed. For separate gateways, name the new machines of each region: ${regionExample}`,
    );

  const reached = regions.length === 0 ? undefined : await findSources(options, self, site);
  const inContainers = isContained && reached === undefined ? await findPlatform(self.fields) : undefined;
  const keyFile = resolve(directory, 'gossip.key');
  const gossipKey = existsSync(keyFile)
    ? readFileSync(keyFile, 'utf8').trim()
    : randomBytes(32).toString('base64');
  // A gateway may have its own keys by now. It responds only to a run that has the key already.
  if (others.length > 0 && !('grapevine' in body.Stats))
    await claimGossipKey(
      consul,
      [datacenter, ...others.flatMap((each) => (each.site ? each.name : []))],
      gossipKey,
      keyFile,
    );
  writeOnce(keyFile, `${gossipKey}\n`);
  const made =
    self.fields('ACLsEnabled') === true
      ? await ensureMigrationToken(consul, reached === undefined, [
          datacenter,
          ...others.flatMap((each) => (each.site ? each.name : [])),
        ])
      : undefined;
  if (made !== undefined) say(made.line);
  const basis = {
    site,
    farSites: farSites ?? [],
    datacenter,
    fields: self.fields,
    directory,
    gossipKey,
    token: made?.secret ?? '',
  };
  if (inContainers !== undefined) {
    const { files, steps, warnings } = inContainers({
      ...basis,
      grapevineImage: options.image,
      flags: connectionFlags(options),
      serverFile: (peers) => fileLines(basis, { name: datacenter, site }, [], mountedFile, peers),
    });
    for (const { path, lines, mode } of files) say(writeOnce(path, `${lines.join('\n')}\n`, mode));
    const paths = files.map(({ path }) => path);
    for (const line of [
      ...warnings,
      closingPortsText(self.fields),
      ...(await uncopiedLines(consul, self, paths, false)),
    ])
      say(`Warning: ${line}.`);
    return { files: paths, steps, scripts: [], commands: [], isInContainers: true };
  }
  const way =
    reached === undefined
      ? inPlace(
          basis,
          connectionFlags(options),
          others.length > 0 ? await federationOf(consul, basis, others) : undefined,
        )
      : separate({
          ...basis,
          ...reached,
          regions,
          departures: self.departures,
          flags: withoutAddress(connectionFlags(options)),
          abroad: otherGateways(directory, datacenter),
        });
  const runner: Runner = isContained
    ? { kind: 'container' }
    : here?.supervisor === undefined
      ? { kind: 'systemd' }
      : { kind: 'supervisor', name: here.supervisor, user: here.user, flags: here.flags };
  const result = written(
    { ...way, warnings: reached ? cautionsOf(self.departures) : [closingPortsText(self.fields)] },
    runner,
    reached ? join(directory, datacenter) : directory,
    made?.accessor,
  );
  for (const line of await uncopiedLines(consul, self, result.files, reached !== undefined))
    say(`Warning: ${line}.`);
  for (const { name, against: reasons } of reached ? [] : others)
    if (reasons.length > 0)
      say(
        `Warning: the steps leave ${name} out, because ${reasons.join('; ')}. No datacenter can cut over until it has gateways too: ` +
          'fix that and repeat this command, or run it there with -region and a copy of this directory.',
      );
  if (reached && others.length > 0)
    say(
      'Run this command for each datacenter, in the same directory. docs/datacenters.md has the order of their steps.',
    );
  if (!('grapevine' in body.Stats))
    for (const line of cpuLines(here && (await measureCpu(here.pid)), !reached)) say(line);
  if (reached) return result;
  const file = result.files.find(
    (path) => result.files.length === 1 || basename(dirname(path)) === datacenter,
  );
  const { isRefused, lines } = await checkThisServer(here, file, [
    ...connectionFlags(options),
    shellWord(`-out=${directory}`),
  ]);
  for (const line of lines) say(line);
  return { ...result, isRefused };
}

/** What the gateways do not take over by themselves. */
async function uncopiedLines(
  consul: Api,
  { fields }: AgentSelf,
  files: readonly string[],
  isSeparate: boolean,
): Promise<readonly string[]> {
  // In place the gateways read Consul's files.
  const ofFiles = Object.entries(autopilotDefaults).map(([field, value]) => [
    field,
    fields(`Autopilot${field}`) ?? value,
  ]);
  const lines = await uncopiedState(
    readerOf(consul),
    isSeparate ? autopilotDefaults : (Object.fromEntries(ofFiles) as Autopilot),
  );
  const hasSettings = (await consul.statusOf(`/v1/kv/${settingsPrefix}?keys&separator=/`)) === 200;
  const isNamed = files.some((path) => readFileSync(path, 'utf8').includes('small_index_prefixes'));
  return hasSettings && !isNamed ? [...lines, smallIndexesAdvice] : lines;
}

/** Any host can write its address into Consul's catalog, and the steps give it to ssh. @throws StartupError */
function forSsh(site: Site, planned: readonly string[], say: (line: string) => void): Site {
  const text = ({ name, address }: Member): string =>
    `${shownKey(name)} has the address ${JSON.stringify(address)}, which is neither an IP address nor a host name`;
  const server = site.servers.find(({ address }) => !isPlainAddress(address));
  if (server !== undefined) throw new StartupError(`the server ${text(server)}`);
  // A script asks before it leaves out a host that is still down. Consul remembers one for days, in which its address may be reused.
  const taken = new Set([...site.servers, ...site.hosts].map(({ address }) => address).concat(planned));
  const down = (site.failedHosts ?? []).filter(({ address }) => !taken.has(address));
  for (const { name, address } of down)
    say(
      `Warning: the host ${shownKey(name)} is down. If another machine has its address ${shownKey(address)} by now, put # before its line in the scripts.`,
    );
  const hosts = [...site.hosts, ...down];
  for (const host of hosts.filter(({ address }) => !isPlainAddress(address)))
    say(`Warning: the steps leave a host out, because ${text(host)}.`);
  return { ...site, hosts: hosts.filter(({ address }) => isPlainAddress(address)) };
}

/** Where separate gateways reach Consul's servers. The name in their certificates is found by trying, without a token. */
async function findSources(
  options: InitOptions,
  self: AgentSelf,
  site: Site,
): Promise<Pick<SeparateBasis, 'sources' | 'serverName'>> {
  if (!self.isServer)
    throw new StartupError(
      `the gateways need the settings of a server: point -http-addr at one, such as ${site.servers[0]?.address}`,
    );
  const used = [...site.servers, ...site.hosts].find(({ address }) =>
    options.regions.some(({ addresses }) => addresses.includes(address)),
  );
  if (used !== undefined)
    throw new StartupError(
      `Consul runs on ${used.address}, and a separate gateway needs a machine of its own`,
    );
  const [scheme, port] = apiPortsOf(self.fields).at(-1)?.split(':') ?? [];
  if (scheme === undefined)
    throw new StartupError(
      "Consul's servers offer their API to no other machine: add their own addresses to client_addr, and restart them",
    );
  const sources = site.servers
    .map(({ address }) => `${scheme}://${joinHostPort(address, Number(port))}`)
    .toSorted();
  if (scheme === 'http') return { sources, serverName: undefined };
  const usual = `server.${String(self.fields('Datacenter'))}.${String(self.fields('DNSDomain'))}`.replace(
    /\.$/,
    '',
  );
  const { tlsServerName = process.env['CONSUL_TLS_SERVER_NAME'], tokenFile: _, ...flags } = options;
  for (const serverName of new Set([usual, tlsServerName, undefined])) {
    const env = { ...process.env, CONSUL_TLS_SERVER_NAME: serverName, CONSUL_HTTP_TOKEN_FILE: '' };
    const server = agentApi({ ...flags, httpAddr: sources[0] ?? '', token: 'anonymous' }, env);
    if ((await server.statusOf('/v1/status/leader')) !== undefined) return { sources, serverName };
  }
  throw new StartupError(
    `cannot verify ${sources[0]}, which the gateways will use: add -ca-file, and if need be -tls-server-name and a client certificate`,
  );
}

/** The datacenters that can be migrated in place, the primary first. */
async function federationOf(
  consul: Api,
  { datacenter, site, fields }: Basis,
  others: readonly OtherDatacenter[],
): Promise<Federation> {
  const fit = others.flatMap(({ name, site: theirs, against }) =>
    theirs && against.length === 0 ? { name, site: theirs } : [],
  );
  const primary = fields('PrimaryDatacenter', 'ACLDatacenter');
  const datacenters = [{ name: datacenter, site }, ...fit].toSorted(
    (a, b) => Number(b.name === primary) - Number(a.name === primary) || a.name.localeCompare(b.name),
  );
  return { datacenters, wan: await readWan(consul) };
}

/** The addresses for which earlier runs have written files, in other datacenters. */
function otherGateways(directory: string, datacenter: string): readonly string[] {
  return readdirSync(directory, { recursive: true, encoding: 'utf8' })
    .filter((path) => dirname(path) !== datacenter)
    .map((path) => basename(path, '.hcl'))
    .filter((name) => isIP(name) !== 0)
    .toSorted();
}

/** Returns a line that says what has happened. */
function writeOnce(path: string, text: string, mode = 0o600): string {
  if (existsSync(path))
    return readFileSync(path, 'utf8') === text
      ? `Kept ${path}.`
      : `Warning: kept ${path}, which differs from what this run would write. To replace it, delete it and repeat this command.`;
  mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
  writeFileSync(path, text, { flag: 'wx', mode, flush: true });
  // The umask may have taken from it.
  chmodSync(path, mode);
  return `Wrote ${path}.`;
}
