import type { EC2Client } from '@aws-sdk/client-ec2';
import type { CloudArguments } from './arguments.ts';

/** Credentials, region and signing are those that the SDK found for EC2: ECS is three calls of plain JSON. */
type Account = Pick<EC2Client['config'], 'region' | 'signer'>;

interface Task {
  readonly desiredStatus?: string;
  readonly tags?: readonly { readonly key?: string; readonly value?: string }[];
  readonly attachments?: readonly {
    readonly details?: readonly { readonly name?: string; readonly value?: string }[];
  }[];
}

interface Answer {
  readonly clusterArns?: readonly string[];
  readonly taskArns?: readonly string[];
  readonly tasks?: readonly Task[];
  readonly nextToken?: string | null;
}

/** DescribeTasks takes no more. */
const tasksPerCall = 100;

/** The private addresses of the running tasks with this tag, in `ecs_cluster` or in all clusters. */
export async function ecsAddresses(args: CloudArguments, account: Account): Promise<readonly string[]> {
  const region = await account.region();
  const url = new URL(
    args['endpoint'] || `https://ecs.${region}.amazonaws.com${region.startsWith('cn-') ? '.cn' : ''}`,
  );
  const list = async (
    action: string,
    field: 'clusterArns' | 'taskArns',
    input: object,
  ): Promise<readonly string[]> => {
    const arns: string[] = [];
    let nextToken: string | undefined;
    do {
      const page = await call(account, url, action, { ...input, nextToken });
      arns.push(...(page[field] ?? []));
      nextToken = page.nextToken || undefined;
    } while (nextToken !== undefined);
    return arns;
  };
  const tasks: Task[] = [];
  for (const cluster of args['ecs_cluster']
    ? [args['ecs_cluster']]
    : await list('ListClusters', 'clusterArns', {})) {
    const arns = await list('ListTasks', 'taskArns', {
      cluster,
      desiredStatus: 'RUNNING',
      family: args['ecs_family'] || undefined,
    });
    for (let at = 0; at < arns.length; at += tasksPerCall) {
      const input = { cluster, include: ['TAGS'], tasks: arns.slice(at, at + tasksPerCall) };
      tasks.push(...((await call(account, url, 'DescribeTasks', input)).tasks ?? []));
    }
  }
  return tasks
    .filter(({ desiredStatus }) => desiredStatus === 'RUNNING')
    .filter(({ tags = [] }) =>
      tags.some(({ key, value }) => key === args['tag_key'] && value === args['tag_value']),
    )
    .flatMap(
      ({ attachments = [] }) =>
        attachments.flatMap(({ details = [] }) => details).find(({ name }) => name === 'privateIPv4Address')
          ?.value ?? [],
    );
}

async function call(account: Account, url: URL, action: string, input: object): Promise<Answer> {
  const body = JSON.stringify(input);
  const request = {
    method: 'POST',
    protocol: url.protocol,
    hostname: url.hostname,
    path: url.pathname,
    headers: {
      host: url.host,
      'content-type': 'application/x-amz-json-1.1',
      'x-amz-target': `AmazonEC2ContainerServiceV20141113.${action}`,
    },
    body,
  };
  const { headers } = await (await account.signer()).sign(request, { signingService: 'ecs' });
  const response = await fetch(url, { method: 'POST', headers, body });
  if (!response.ok) throw new Error(`${action}: ${response.status} ${(await response.text()).slice(0, 500)}`);
  return (await response.json()) as Answer;
}
