import { basename, dirname, join } from 'node:path';
import { stringify } from 'yaml';
import { z } from 'zod';
import { shellWord } from '../../compat/text/format.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';
import { grpcUsersText } from '../consul/rules/helm-chart.ts';
import type { Fields } from '../consul/rules/settings-table.ts';
import { gatewayDirectory } from '../swap/container.ts';
import { outputOf } from '../swap/processes.ts';
import { behindPort } from '../swap/server/server-files.ts';
import {
  buildStep,
  cutOverStep,
  dockerfile,
  finishText,
  imageWarnings,
  mountedFile,
  type ContainerBasis,
  type ContainerWay,
} from './container-image.ts';
import { withoutAddress } from './printed-steps.ts';

// A migration in place for a release of HashiCorp's Helm chart.

const secretName = basename(dirname(mountedFile));

const parts = ['server', 'client'] as const;
type Part = (typeof parts)[number];

/**
 * While Consul has the client ports, the chart's probe passes before a new server votes. Autopilot promotes it after 10 s of health, and
 * looks every 10 s. If the next server stops before that, Consul can lose its majority.
 */
const untilVoterSeconds = 20;

const quantities = z.record(z.string(), z.union([z.string(), z.number()]).nullable()).nullish();
const agentsForm = z.object({
  image: z.string().nullish(),
  extraVolumes: z.array(z.looseObject({ name: z.string() })).nullish(),
  resources: z.union([z.object({ requests: quantities, limits: quantities }), z.string()]).nullish(),
});
const valuesForm = z.object({
  global: z.object({ image: z.string() }),
  server: agentsForm,
  client: agentsForm,
});

export interface Release {
  readonly name: string;
  readonly namespace: string;
  readonly version: string;
  /** The name of the servers' StatefulSet and Service. */
  readonly servers: string;
  readonly values: z.infer<typeof valuesForm>;
}

/** Undefined: the agent does not join by the chart's Service. @throws StartupError */
export async function findRelease(fields: Fields): Promise<Release | undefined> {
  const [entry] = [fields('RetryJoinLAN')].flat();
  const [, servers, namespace] = /([a-z\d-]+-server)\.([a-z\d-]+)\.svc\b/.exec(String(entry)) ?? [];
  if (servers === undefined || namespace === undefined) return undefined;
  const helm = async (...words: readonly string[]): Promise<unknown> => {
    const output = await outputOf('helm', ...words, `--namespace=${namespace}`, '--output=json');
    if (output.ok) return JSON.parse(output.value);
    throw new StartupError(
      `Consul runs from HashiCorp's Helm chart, whose values cannot be read (${output.error}). Run this command where helm reaches that cluster`,
    );
  };
  const listed = z.array(z.object({ name: z.string(), chart: z.string() })).parse(await helm('list'));
  const ofConsul = listed.filter(({ chart }) => /^consul-\d/.test(chart));
  const [release, ...others] =
    ofConsul.length > 1 ? ofConsul.filter(({ name }) => servers === `${name}-consul-server`) : ofConsul;
  if (release === undefined || others.length > 0) return undefined;
  const values = valuesForm.parse(await helm('get', 'values', release.name, '--all'));
  return { name: release.name, namespace, version: release.chart.replace('consul-', ''), servers, values };
}

export function inChart(
  basis: ContainerBasis,
  { name, namespace, version, servers, values }: Release,
): ContainerWay {
  const { directory, fields, site } = basis;
  const consulImage = values.server.image ?? values.global.image;
  const secretFile = join(directory, 'secret.yaml');
  const valuesFile = (part: Part): string => join(directory, `${part}-values.yaml`);
  const upgrade = (part: Part, more = ''): string =>
    `helm upgrade -n ${namespace} ${shellWord(name)} hashicorp/consul --version ${shellWord(version)} --reuse-values -f ${shellWord(valuesFile(part))} --set ${part}.image="$IMAGE"${more} --wait --timeout 15m`;
  const changes = {
    server: {
      // Helm replaces a list as a whole.
      extraVolumes: [
        ...(values.server.extraVolumes ?? []).filter((each) => each.name !== secretName),
        { type: 'secret', name: secretName, load: false },
      ],
      resources: raised(values.server, { requests: [100, 256], limits: [1000, 1024] }),
    },
    client: { resources: raised(values.client, { requests: [0, 128], limits: [500, 256] }) },
  };
  const secret = {
    apiVersion: 'v1',
    kind: 'Secret',
    metadata: { name: secretName, namespace },
    stringData: { [basename(mountedFile)]: `${basis.serverFile([]).join('\n')}\n` },
  };
  const scheme = Number(fields('HTTPPort')) > 0 ? 'http' : 'https';
  const port = Number(fields(`${scheme.toUpperCase()}Port`));
  const flags = [`-http-addr=${scheme}://127.0.0.1:${port}`, ...withoutAddress(basis.flags)];
  const from = basis.token === '' ? [] : [`-from=${scheme}://127.0.0.1:${behindPort(port)}`];
  const kubectl = `kubectl -n ${namespace}`;
  const isSwapped = `until grep -qs swapped ${shellWord(join(String(fields('DataDir')), gatewayDirectory, 'swap-state'))}; do sleep 1; done`;
  const pods = site.servers.map((_, at) => `${servers}-${at}`);
  return {
    files: [
      dockerfile(basis, consulImage),
      ...parts.map((part) => ({ path: valuesFile(part), lines: linesOf({ [part]: changes[part] }) })),
      { path: secretFile, lines: linesOf(secret) },
    ],
    steps: [
      buildStep(basis, '--push -t "$IMAGE"', ' First set IMAGE to a name in your registry, with a tag.'),
      { text: "Store the gateways' file.", commands: [`kubectl apply -f ${shellWord(secretFile)}`] },
      {
        text: "Replace the servers' pods one at a time, and then the clients'. Add these values to your own files too, so that no later upgrade brings back the old image.",
        // With ACLs, a new client pod logs in at one server's address. If that server is being replaced, it keeps asking there for minutes.
        commands: [
          `(for n in ${[...pods.keys()].toReversed().join(' ')}; do ${upgrade('server', ',server.updatePartition=$n')} && sleep ${untilVoterSeconds} || exit; done; ${upgrade('client')})`,
        ],
      },
      {
        text: "Wait until the gateways have taken the ports. A pod's log says what it waits for. Then keep the forwarded ports open, and go on in another terminal.",
        commands: [
          `for pod in ${pods.join(' ')}; do ${kubectl} exec $pod -c consul -- sh -c ${shellWord(isSwapped)}; done; ${kubectl} port-forward ${servers}-0 ${port} ${behindPort(port)}`,
        ],
      },
      cutOverStep(flags),
      { text: finishText, commands: [['grapevine migrate finish', ...flags, ...from].join(' ')] },
    ],
    warnings: [
      ...imageWarnings(consulImage),
      grpcUsersText,
      ...([values.server, values.client].some(({ resources }) => typeof resources === 'string')
        ? [
            'resources is a text in your values, so it was not raised. Add 1 core and 1 GiB to the limits of a server, and half a core and 256 MiB to those of a client',
          ]
        : []),
    ],
  };
}

const linesOf = (value: object): readonly string[] =>
  stringify(value, { lineWidth: 0 }).trimEnd().split('\n');

type Amounts = readonly [millicores: number, mebibytes: number];

/** Adds what Grapevine needs to what Consul has. An amount that is not set stays so. */
function raised(
  { resources }: z.infer<typeof agentsForm>,
  needs: Readonly<Record<'requests' | 'limits', Amounts>>,
): object | undefined {
  if (!resources || typeof resources === 'string') return undefined;
  const add = (kind: keyof typeof needs): object | undefined => {
    const [{ cpu, memory }, [millicores, mebibytes]] = [resources[kind] ?? {}, needs[kind]];
    if (!cpu && !memory) return undefined;
    return {
      cpu: cpu ? `${Math.round(amountOf(cpu) * 1000) + millicores}m` : undefined,
      memory: memory ? `${Math.ceil(amountOf(memory) / 2 ** 20) + mebibytes}Mi` : undefined,
    };
  };
  return { requests: add('requests'), limits: add('limits') };
}

const factors: Readonly<Record<string, number>> = {
  m: 1e-3,
  k: 1e3,
  M: 1e6,
  G: 1e9,
  T: 1e12,
  Ki: 2 ** 10,
  Mi: 2 ** 20,
  Gi: 2 ** 30,
  Ti: 2 ** 40,
};

/** The numeric value of a Kubernetes quantity, such as `100m` or `1.5Gi`. */
function amountOf(quantity: string | number): number {
  return Number.parseFloat(String(quantity)) * (factors[/[a-z]*$/i.exec(String(quantity))?.[0] ?? ''] ?? 1);
}
