import { startProgram } from '../../src/io/host/start-program.ts';
import { answerMsMax, parseArguments, type CloudArguments } from './arguments.ts';
import { Chunks } from '../../src/kernel/chunks.ts';

const outputBytesMax = 1024 * 1024;

type Provider = (args: CloudArguments) => Promise<readonly string[]>;

/** Each loads its maker's package, which a gateway elsewhere does not need. */
const providers: Readonly<Record<string, () => Promise<Provider>>> = {
  aws: async () => (await import('./aws.ts')).awsAddresses,
  azure: async () => (await import('./azure.ts')).azureAddresses,
  gce: async () => (await import('./gce.ts')).gceAddresses,
  k8s: async () => (await import('./k8s.ts')).k8sAddresses,
};

/** The arguments that each provider reads. */
const argumentNames: Readonly<Record<string, string>> = {
  aws: 'region tag_key tag_value addr_type access_key_id secret_access_key session_token endpoint service ecs_cluster ecs_family',
  azure:
    'tenant_id client_id subscription_id secret_access_key tag_name tag_value resource_group vm_scale_set environment',
  gce: 'project_name tag_value zone_pattern credentials_file',
  k8s: 'kubeconfig namespace label_selector field_selector host_network',
};

/** Why an entry of `retry_join` that asks a cloud cannot be followed; undefined if it can. */
export function discoveryProblem(entry: string): string | undefined {
  if (entry.startsWith('exec=')) return undefined;
  const args = parseArguments(entry);
  if (!args.ok) return args.error;
  const provider = args.value['provider'] ?? '';
  if (Object.hasOwn(providers, provider)) return undefined;
  return `there is no provider ${JSON.stringify(provider)}, only ${Object.keys(providers).join(', ')}`;
}

/** What has no effect in an entry that can be followed. Values are left out, since they may be secrets. */
export function discoveryWarnings(entry: string): readonly string[] {
  const args = parseArguments(entry);
  if (entry.startsWith('exec=') || !args.ok) return [];
  const { provider = '', ...given } = args.value;
  const known = argumentNames[provider]?.split(' ') ?? [];
  const unknown = Object.keys(given).filter((name) => !known.includes(name));
  return [
    ...unknown.map((name) => `${name} has no effect: provider=${provider} takes ${known.join(', ')}`),
    ...(provider === 'aws' ? awsWarnings(given) : []),
  ];
}

function awsWarnings(args: CloudArguments): readonly string[] {
  const service = args['service'] || 'ec2';
  if (service === 'ecs') {
    return (args['addr_type'] || 'private_v4') === 'private_v4'
      ? []
      : ['addr_type has no effect: tasks of ECS are joined at private_v4'];
  }
  return [
    ...(/^(private_v4|public_v4|public_v6|)$/.test(args['addr_type'] ?? '')
      ? []
      : ['addr_type is not private_v4, public_v4 or public_v6: private_v4 is taken']),
    ...(service === 'ec2' ? [] : ['service is neither ec2 nor ecs: ec2 is taken']),
    ...['ecs_cluster', 'ecs_family']
      .filter((name) => args[name])
      .map((name) => `${name} has no effect without service=ecs`),
  ];
}

/** The addresses that a cloud or a program names now. Rejects with the reason. */
export async function discover(entry: string): Promise<readonly string[]> {
  if (entry.startsWith('exec=')) return runProgram(entry.slice('exec='.length));
  const args = parseArguments(entry);
  if (!args.ok) throw new Error(args.error);
  const load = providers[args.value['provider'] ?? ''];
  if (load === undefined) throw new Error(discoveryProblem(entry));
  const ask = await load();
  const late = new Promise<never>((_, reject) => {
    setTimeout(() => reject(new Error('no answer in time')), answerMsMax).unref();
  });
  return Promise.race([ask(args.value), late]);
}

/** As Consul: the program prints addresses with spaces between them. */
async function runProgram(line: string): Promise<readonly string[]> {
  const [stdout, stderr] = [new Chunks(), new Chunks()];
  let bytes = 0;
  const into = (chunks: Chunks) => (chunk: Buffer) => {
    bytes += chunk.length;
    if (bytes <= outputBytesMax) chunks.push(chunk);
    else end();
  };
  const program = await startProgram(line.trim().split(/\s+/), {
    onOutput: into(stdout),
    onErrors: into(stderr),
  });
  const end = (): void => {
    program.process.kill('SIGKILL');
    program.closePipes();
  };
  const timer = setTimeout(end, answerMsMax);
  const { code, signal } = await program.closed;
  clearTimeout(timer);
  if (bytes > outputBytesMax) throw new Error(`it has printed more than ${outputBytesMax} bytes`);
  if (code !== 0)
    throw new Error(`${signal ?? `exit status ${code}`}: ${Buffer.concat(stderr.take()).toString().trim()}`);
  return Buffer.concat(stdout.take()).toString().split(/\s+/).filter(Boolean);
}
