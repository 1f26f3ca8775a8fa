import type { CloudArguments } from './arguments.ts';
import type { AwsApi } from './aws-api.ts';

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
export async function ecsAddresses(args: CloudArguments, post: AwsApi): Promise<readonly string[]> {
  const list = async (
    action: string,
    field: 'clusterArns' | 'taskArns',
    input: object,
  ): Promise<readonly string[]> => {
    const arns: string[] = [];
    let nextToken: string | undefined;
    do {
      const page = await call(post, action, { ...input, nextToken });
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
      tasks.push(...((await call(post, 'DescribeTasks', input)).tasks ?? []));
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

async function call(post: AwsApi, action: string, input: object): Promise<Answer> {
  const headers = {
    'content-type': 'application/x-amz-json-1.1',
    'x-amz-target': `AmazonEC2ContainerServiceV20141113.${action}`,
  };
  return JSON.parse(await post(action, headers, JSON.stringify(input))) as Answer;
}
