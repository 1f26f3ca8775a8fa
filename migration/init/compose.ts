import { existsSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { Scalar, stringify } from 'yaml';
import { z } from 'zod';
import { shellWord } from '../../compat/text/format.ts';
import { agentDatabaseFile } from '../../src/io/host/data-dir.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';
import { gatewayDirectory, hostCanary } from '../swap/container.ts';
import { outputOf } from '../swap/processes.ts';
import { gossipPortOffset } from '../swap/server/server-files.ts';
import {
  buildStep,
  cutOverStep,
  dockerfile,
  finishText,
  imageWarnings,
  isStockImage,
  mountableFile,
  mountedFile,
  type ContainerBasis,
  type ContainerWay,
} from './container-image.ts';
import { gossipAddress } from './in-place.ts';

// A migration in place for the Compose project of the current directory.

const image = 'consul-with-grapevine';
const overrideName = 'compose.override.yaml';

const projectForm = z.object({
  services: z.record(
    z.string(),
    z.object({
      build: z.unknown().optional(),
      hostname: z.string().optional(),
      network_mode: z.string().optional(),
      stop_grace_period: z.string().optional(),
    }),
  ),
});
const containerForm = z.object({
  Config: z.object({ Image: z.string(), Hostname: z.string(), Labels: z.record(z.string(), z.string()) }),
  Mounts: z.array(z.object({ Destination: z.string() })),
});

/** A service whose container runs an agent of Consul. */
export interface ConsulService {
  readonly name: string;
  readonly image: string;
  readonly isServer: boolean;
  /** Where the container has volumes. */
  readonly mounts: readonly string[];
  /** The owner of Consul's data, as `100:1000`. */
  readonly user: string;
  readonly hostname: string;
  readonly given: z.infer<typeof projectForm>['services'][string];
  /** The files that the project was started with. */
  readonly composeFiles: readonly string[];
}

/** Empty: Docker knows no project here. Only containers with `consul` in their image's name are looked into. */
export async function findConsulServices(dataDir: string): Promise<readonly ConsulService[]> {
  const [project, ids] = [
    await outputOf('docker', 'compose', 'config', '--format=json'),
    await outputOf('docker', 'compose', 'ps', '--quiet'),
  ];
  if (!project.ok || !ids.ok) return [];
  const { services } = projectForm.parse(JSON.parse(project.value));
  const found: ConsulService[] = [];
  for (const id of ids.value.split('\n').filter(Boolean)) {
    const shown = await outputOf('docker', 'inspect', '--format={{json .}}', id);
    const { Config, Mounts = [] } = containerForm.safeParse(shown.ok && JSON.parse(shown.value)).data ?? {};
    const name = Config?.Labels['com.docker.compose.service'] ?? '';
    const given = services[name];
    if (Config === undefined || given === undefined || !Config.Image.includes('consul')) continue;
    const look = 'stat -c %u:%g "$0/serf" && if [ -d "$0/raft" ]; then echo server; fi';
    const seen = await outputOf('docker', 'exec', id, 'sh', '-c', look, dataDir);
    if (!seen.ok) continue;
    const [user = '', role] = seen.value.split('\n');
    const composeFiles = (Config.Labels['com.docker.compose.project.config_files'] ?? '').split(',');
    found.push({
      name,
      image: Config.Image,
      isServer: role === 'server',
      mounts: Mounts.map(({ Destination }) => Destination),
      user,
      hostname: Config.Hostname,
      given,
      composeFiles,
    });
  }
  return found.toSorted((a, b) => a.name.localeCompare(b.name));
}

/**
 * Undefined: the project does not have one service for each of Consul's servers, or one image cannot replace all of its images.
 * @throws StartupError if a new container would lack Consul's data
 */
export function inCompose(basis: ContainerBasis, found: readonly ConsulService[]): ContainerWay | undefined {
  const { site, directory, fields } = basis;
  const services = [...new Map(found.map((each) => [each.name, each])).values()];
  const servers = services.filter(({ isServer }) => isServer);
  const dataDir = String(fields('DataDir'));
  const unmounted = found.find(
    ({ mounts }) => !mounts.some((mount) => join(dataDir, '/').startsWith(join(mount, '/'))),
  );
  if (unmounted !== undefined)
    throw new StartupError(
      `${unmounted.name} keeps ${dataDir} on no volume, so a new container would lose Consul's data. Save a snapshot, move that directory to a volume, and repeat this command`,
    );
  const [first] = servers;
  if (first === undefined || servers.length !== site.servers.length) return undefined;
  // The new image has the files of /consul/config, which may be a server's secrets.
  if (
    new Set(services.map((each) => each.image)).size > 1 &&
    !services.every((each) => isStockImage(each.image))
  )
    return undefined;
  const port = Number(fields('SerfPortLAN')) + gossipPortOffset;
  // On the host's network a service has no name, and keeps its address.
  const hasNames = servers.every(({ given }) => given.network_mode === undefined);
  const file = mountableFile(
    basis,
    hasNames ? servers.map(({ name }) => `${name}:${port}`) : addressesOf(basis),
  );
  const [override, script] = [join(directory, overrideName), join(directory, 'update.sh')];
  const changes = services.map((each) => [each.name, changesOf(each, resolve(file.path), found)] as const);
  const token = basis.token === '' ? '' : ' -e CONSUL_HTTP_TOKEN';
  const socket = shellWord(`-http-addr=unix://${join(dataDir, gatewayDirectory, 'api.sock')}`);
  const elsewhere = site.hosts.length - found.filter(({ isServer }) => !isServer).length;
  return {
    files: [
      dockerfile(basis, first.image),
      file,
      {
        path: override,
        lines: stringify({ services: Object.fromEntries(changes) })
          .trimEnd()
          .split('\n'),
      },
      { path: script, lines: scriptLines(services, dataDir), mode: 0o700 },
    ],
    steps: [
      buildStep(basis, `-t ${image}`),
      overrideStep(first.composeFiles, override),
      {
        text: 'Replace the containers, one at a time. The gateways then take the ports by themselves, and Consul restarts once more on each server.',
        commands: [shellWord(script.includes('/') ? script : `./${script}`)],
      },
      cutOverStep(basis.flags),
      {
        text: finishText + (token && ' CONSUL_HTTP_TOKEN must have a management token.'),
        commands: [`docker compose exec${token} ${shellWord(first.name)} grapevine migrate finish ${socket}`],
      },
    ],
    warnings: [
      ...imageWarnings(first.image),
      `${directory} has secrets. If an image is built from this directory, add it to .dockerignore`,
      ...services
        .filter((each) => each.image !== first.image)
        .map((each) => `${each.name} runs ${each.image}, and will get the Consul of ${first.image}`),
      ...(elsewhere > 0
        ? [
            `${elsewhere} of Consul's client agents run outside this project. Swap them before the cutover: a container by the same image, and a machine as in docs/light-agents.md`,
          ]
        : []),
    ],
  };
}

/** The gateways' gossip addresses at the servers' addresses of today. */
export function addressesOf({ site }: ContainerBasis): readonly string[] {
  return site.servers.map(gossipAddress).toSorted();
}

function changesOf(
  { name, isServer, user, hostname, given }: ConsulService,
  file: string,
  all: readonly ConsulService[],
): object {
  const isSingle = all.filter((each) => each.name === name).length === 1;
  return {
    image,
    pull_policy: 'never',
    // Otherwise `up --build` would give the old image the new name.
    ...(given.build !== undefined && { build: Object.assign(new Scalar(null), { tag: '!reset' }) }),
    // HashiCorp's entry point changes from root to this user, and ours does not.
    user,
    // Consul's default node name is the host name, and a new container would get another one.
    ...(given.hostname === undefined && given.network_mode === undefined && isSingle && { hostname }),
    ...(isServer && { volumes: [`${file}:${mountedFile}:ro,z`] }),
    // First the gateway stops, and then Consul.
    ...(isServer && given.stop_grace_period === undefined && { stop_grace_period: '30s' }),
  };
}

/** Every later `docker compose` must read the override too, or it would bring back the old image. */
function overrideStep(composeFiles: readonly string[], override: string): ContainerWay['steps'][number] {
  const [only = '', ...more] = composeFiles;
  const isUsual =
    more.length === 0 && /^(docker-)?compose\.ya?ml$/.test(basename(only)) && !process.env['COMPOSE_FILE'];
  const target = join(dirname(only), overrideName);
  return isUsual && !existsSync(target)
    ? {
        text: 'Give Compose the override. It has no secret.',
        commands: [`cp ${shellWord(override)} ${shellWord(target)}`],
      }
    : {
        text: "Give Compose the override. Put this variable into the project's .env too, since every later command needs it.",
        commands: [`export COMPOSE_FILE=${shellWord([...composeFiles, resolve(override)].join(':'))}`],
      };
}

function scriptLines(services: readonly ConsulService[], dataDir: string): readonly string[] {
  const names = (isServer: boolean): string =>
    services.flatMap((each) => (each.isServer === isServer ? shellWord(each.name) : [])).join(' ');
  const record = join(dataDir, gatewayDirectory, 'swap-state');
  const exists = (name: string): string => `-e ${shellWord(join(dataDir, name))}`;
  // The database may be that of a swap before the old image ran.
  const isSwapped = `[ ${exists(hostCanary.file)} ] && [ ${exists(agentDatabaseFile)} ] && [ ! ${exists('swap-in-progress')} ]`;
  return `#!/bin/sh
# Replaces Consul's containers one at a time, and waits until each is swapped. Run it in the directory of the Compose file.
# You can repeat it, also after you have built the image with a new release.
set -eu

# await SERVICE WHAT CONDITION
await() {
  echo "Waiting until $1 $2"
  due=$(($(date +%s) + 300))
  until docker compose exec -T "$1" sh -c "$3" </dev/null 2>/dev/null; do
    if [ "$(date +%s)" -gt $due ]; then
      docker compose logs --tail=20 "$1"
      echo "Stopped after 5 minutes. Fix what the log of $1 names, and repeat this command." >&2
      exit 1
    fi
    sleep 2
  done
}

if ! docker compose config --images | grep -qx ${image}; then
  echo "Compose does not read ${overrideName}. Take the step before this one first." >&2
  exit 1
fi
for service in ${names(true)}; do
  docker compose up --detach --no-deps --no-build "$service"
  # The record may be that of the last container. A running gateway writes it again.
  docker compose exec -T "$service" rm -f ${shellWord(`${record}-ready`)} </dev/null || true
  await "$service" 'is ready' ${shellWord(`[ -e ${shellWord(`${record}-ready`)} ]`)}
done
for service in ${names(true)}; do
  await "$service" 'is swapped' ${shellWord(`grep -qE 'swapped|final|off' ${shellWord(record)}`)}
done
for service in ${names(false)}; do
  docker compose up --detach --no-deps --no-build "$service"
  await "$service" 'is swapped' ${shellWord(isSwapped)}
done
echo Done.`.split('\n');
}
