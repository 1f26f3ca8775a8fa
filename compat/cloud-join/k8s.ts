import { get as getPlain, type IncomingMessage } from 'node:http';
import { get, type RequestOptions } from 'node:https';
import { text } from 'node:stream/consumers';
import { createSecureContext } from 'node:tls';
import { KubeConfig, type V1Pod } from '@kubernetes/client-node';
import { answerMsMax, type CloudArguments } from './arguments.ts';

/** Names the port of a pod that others join, by its number or its name. */
const portAnnotation = 'consul.hashicorp.com/auto-join-port';

/** The ready pods that the selectors name. Without `kubeconfig` the cluster is the one that this process runs in. */
export async function k8sAddresses(args: CloudArguments): Promise<readonly string[]> {
  const config = new KubeConfig();
  if (args['kubeconfig']) config.loadFromFile(args['kubeconfig']);
  else config.loadFromDefault();
  const { label_selector: labelSelector, field_selector: fieldSelector } = args;
  const query = new URLSearchParams({
    ...(labelSelector ? { labelSelector } : {}),
    ...(fieldSelector ? { fieldSelector } : {}),
  });
  const path = `/api/v1/namespaces/${encodeURIComponent(args['namespace'] || 'default')}/pods?${query.toString()}`;
  const { items } = (await read(config, path)) as { readonly items: readonly V1Pod[] };
  const onHost = args['host_network'] === 'true';
  return items.filter(isReady).flatMap((pod) => {
    const address = onHost ? pod.status?.hostIP : pod.status?.podIP;
    const port = portOf(pod, onHost);
    if (!address) return [];
    return port === undefined ? address : `${address.includes(':') ? `[${address}]` : address}:${port}`;
  });
}

/** The library gives only the address and the credentials. Its generated client would add megabytes for this one request. */
async function read(config: KubeConfig, path: string): Promise<unknown> {
  const server = config.getCurrentCluster()?.server;
  if (server === undefined) throw new Error('the kubeconfig has no current cluster');
  const options: RequestOptions = { signal: AbortSignal.timeout(answerMsMax) };
  await config.applyToHTTPSOptions(options);
  // Throws for a malformed key. Behind a proxy that would happen in an event handler, and end the process.
  createSecureContext(options);
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    (server.startsWith('https:') ? get : getPlain)(server + path, options, resolve).on('error', reject);
  });
  const body = await text(response);
  if (response.statusCode !== 200)
    throw new Error(`listing pods: ${response.statusCode} ${body.slice(0, 500)}`);
  return JSON.parse(body);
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
