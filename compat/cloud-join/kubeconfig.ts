import { existsSync, readFileSync } from 'node:fs';
import type { RequestOptions } from 'node:https';
import { homedir } from 'node:os';
import { delimiter, dirname, join, resolve } from 'node:path';
import { KubeConfig } from '@kubernetes/client-node';
import { parse } from 'yaml';
import type { UrlRequest } from '../connections/request.ts';

type Cluster = Pick<UrlRequest, 'headers' | 'tls' | 'proxy'> & { readonly server: string };

/** The address of the current cluster and the credentials for it. The library's generated client would add megabytes for one request. */
export async function readKubeconfig(given: string | undefined): Promise<Cluster> {
  const files = given ? [given] : defaultFiles();
  const config = new KubeConfig();
  if (given) config.loadFromFile(given);
  else if (files.length > 0) config.loadFromDefault();
  else if (process.env['KUBERNETES_SERVICE_HOST']) config.loadFromCluster();
  else throw new Error('there is no kubeconfig, and this is no pod: set kubeconfig=');
  const cluster = config.getCurrentCluster();
  if (cluster === null) throw new Error('the kubeconfig has no current cluster');
  const { server, proxyUrl, skipTLSVerify, tlsServerName } = cluster;
  const proxy = proxyUrl ? new URL(proxyUrl) : undefined;
  // As with Go's client, such a server gets no credentials. It is usually `kubectl proxy`.
  if (server.startsWith('http:') && !skipTLSVerify) return { server, proxy };
  const options: RequestOptions = {};
  await config.applyToHTTPSOptions(options);
  const token = tokenOfFile(files, config.getCurrentUser()?.name);
  const pem = (value: unknown): string | undefined => (value as Buffer | string | undefined)?.toString();
  return {
    server,
    proxy,
    headers: {
      ...(options.auth && { Authorization: `Basic ${Buffer.from(options.auth).toString('base64')}` }),
      ...(options.headers as Record<string, string> | undefined),
      ...(token && { Authorization: `Bearer ${token}` }),
    },
    tls: {
      ca: pem(options.ca),
      cert: pem(options.cert),
      key: pem(options.key),
      servername: tlsServerName,
      rejectUnauthorized: !skipTLSVerify,
    },
  };
}

function defaultFiles(): readonly string[] {
  const listed = (process.env['KUBECONFIG'] ?? '').split(delimiter).filter((file) => file !== '');
  return listed.length > 0 ? listed : [join(homedir(), '.kube/config')].filter((file) => existsSync(file));
}

interface Users {
  readonly users?: readonly { readonly name?: string; readonly user?: { readonly tokenFile?: string } }[];
}

/** The library does not know a user's `tokenFile`. It wins over `token`, and its path is relative to the kubeconfig. */
function tokenOfFile(files: readonly string[], user: string | undefined): string | undefined {
  for (const file of files) {
    const entry = (parse(readFileSync(file, 'utf8')) as Users).users?.find(({ name }) => name === user);
    if (entry === undefined) continue;
    const path = entry.user?.tokenFile;
    return path && readFileSync(resolve(dirname(file), path), 'utf8').trim();
  }
  return undefined;
}
