import type { V1Pod } from '@kubernetes/client-node';
import type { CloudArguments } from './arguments.ts';
import { ask } from './ask.ts';
import { readKubeconfig } from './kubeconfig.ts';
import { joinHostPort } from '../../src/kernel/host-port.ts';

/** Names the port of a pod that others join, by its number or its name. */
const portAnnotation = 'consul.hashicorp.com/auto-join-port';

/** The ready pods that the selectors name. Without `kubeconfig` the cluster is the one that this process runs in. */
export async function k8sAddresses(args: CloudArguments): Promise<readonly string[]> {
  const { server, ...request } = await readKubeconfig(args['kubeconfig']);
  const { label_selector: labelSelector, field_selector: fieldSelector } = args;
  const query = new URLSearchParams({
    ...(labelSelector ? { labelSelector } : {}),
    ...(fieldSelector ? { fieldSelector } : {}),
  });
  const path = `/api/v1/namespaces/${encodeURIComponent(args['namespace'] || 'default')}/pods?${query.toString()}`;
  const { items } = JSON.parse(await ask('cloud', 'listing pods', server + path, request)) as {
    readonly items: readonly V1Pod[];
  };
  const onHost = args['host_network'] === 'true';
  return items.filter(isReady).flatMap((pod) => {
    const address = onHost ? pod.status?.hostIP : pod.status?.podIP;
    const port = portOf(pod, onHost);
    if (!address) return [];
    return port === undefined ? address : joinHostPort(address, port);
  });
}

function isReady({ status }: V1Pod): boolean {
  const ready = status?.conditions?.find(({ type }) => type === 'Ready');
  return status?.phase === 'Running' && ready?.status !== 'False';
}

function portOf({ metadata, spec }: V1Pod, onHost: boolean): number | undefined {
  const wanted = metadata?.annotations?.[portAnnotation];
  if (!wanted) return undefined;
  const ports = (spec?.containers ?? []).flatMap(({ ports: all = [] }) => all);
  const named = ports.find(({ name, containerPort }) => name === wanted || String(containerPort) === wanted);
  return (onHost ? named?.hostPort : named?.containerPort) ?? (Number(wanted) || undefined);
}
