import { createServer as createHttp, type IncomingMessage, type ServerResponse } from 'node:http';
import { createServer as createHttps } from 'node:https';
import type { AddressInfo } from 'node:net';
import { generateKeyPairSync } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { awsAddresses } from '../../../compat/cloud-join/aws.ts';
import { azureAddresses } from '../../../compat/cloud-join/azure.ts';
import { discover } from '../../../compat/cloud-join/discover.ts';
import { gceAddresses } from '../../../compat/cloud-join/gce.ts';
import { startProxy } from '../connections/proxies.ts';
import { endpointOf } from '../../../compat/cloud-join/aws-api.ts';

// Asks mocks of all clouds, and prints what it found. It runs where no other network can be reached, because the packages of the
// clouds look for credentials at addresses of their own.

const [dir = ''] = process.argv.slice(2);
const asked: string[] = [];

type Answer = (
  path: string,
  headers: IncomingMessage['headers'],
  body: string,
) => string | object | undefined;

/** A request for which `answer` returns nothing gets no response. */
async function serve(answer: Answer, secure = false): Promise<string> {
  const onRequest = (req: IncomingMessage, res: ServerResponse): void => {
    let body = '';
    req.on('data', (chunk: Buffer) => (body += chunk.toString()));
    req.on('end', () => {
      asked.push(`${req.method} ${req.url}`);
      const text = answer(req.url ?? '', req.headers, body);
      if (text === undefined) return;
      res.setHeader('content-type', typeof text === 'string' ? 'text/xml' : 'application/json');
      res.end(typeof text === 'string' ? text : JSON.stringify(text));
    });
  };
  const pem = (name: string): Buffer => readFileSync(join(dir, name));
  const server = secure
    ? createHttps({ cert: pem('cert.pem'), key: pem('key.pem') }, onRequest)
    : createHttp(onRequest);
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  return `${secure ? 'https' : 'http'}://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

async function aws(): Promise<unknown> {
  const endpoint = await serve((_, __, body) => {
    const isNext = body.includes('NextToken=more');
    const wanted = new URLSearchParams(body);
    if (wanted.get('Filter.1.Name') !== 'tag:role' || wanted.get('Filter.1.Value.1') !== 'consul server')
      return '<x/>';
    const host = isNext ? 2 : 1;
    const v6 = [1, 2].map((n) => `<item><ipv6Address>2001:db8::${host}:${n}</ipv6Address></item>`).join('');
    return `<?xml version="1.0" encoding="UTF-8"?>
<DescribeInstancesResponse xmlns="http://ec2.amazonaws.com/doc/2016-11-15/"><reservationSet><item><instancesSet><item>
      <privateIpAddress>10.0.0.${host}</privateIpAddress><ipAddress>192.0.2.${host}</ipAddress>
      <networkInterfaceSet><item><ipv6AddressesSet/></item><item><ipv6AddressesSet>${v6}</ipv6AddressesSet></item></networkInterfaceSet>
      </item></instancesSet></item></reservationSet>${isNext ? '' : '<nextToken>more</nextToken>'}</DescribeInstancesResponse>`;
  });
  const keys = 'access_key_id=a secret_access_key=b region=eu-west-1';
  const entry = `provider=aws tag_key=role tag_value="consul server" ${keys} endpoint=${endpoint}`;
  return [
    await discover(entry),
    await discover(`${entry} addr_type=public_v4`),
    await discover(`${entry} addr_type=public_v6`),
    await discover(`${entry} addr_type=private`),
  ];
}

/** The error, and whether the server to which the endpoint redirects was asked. */
async function awsRedirect(): Promise<unknown> {
  const location = `${await serve(() => '<DescribeInstancesResponse/>')}/redirected`;
  const server = createHttp((_, res) => res.writeHead(307, { location }).end());
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const keys = 'access_key_id=a secret_access_key=b session_token=c region=eu-west-1';
  const error = await discover(`provider=aws tag_key=a tag_value=b ${keys} endpoint=${endpoint}`).catch(
    String,
  );
  return [error, asked.includes('POST /redirected')];
}

async function awsEndpoints(): Promise<unknown> {
  const found = [];
  for (const [region, env] of [
    ['cn-north-1', {}],
    ['us-east-1', { AWS_USE_FIPS_ENDPOINT: 'true' }],
    ['us-gov-west-1', { AWS_USE_FIPS_ENDPOINT: 'true' }],
    ['eu-west-1', { AWS_USE_DUALSTACK_ENDPOINT: 'true' }],
    ['eu-west-1', { AWS_ENDPOINT_URL_EC2: 'https://ec2.example' }],
    ['eu-west-1', { AWS_ENDPOINT_URL: 'https://s3.example', AWS_IGNORE_CONFIGURED_ENDPOINT_URLS: 'true' }],
  ] as const) {
    Object.assign(process.env, env);
    found.push(await endpointOf('ec2', region));
    for (const name of Object.keys(env)) delete process.env[name];
  }
  return found;
}

/** The region of a machine that has none configured, with credentials from the environment. A container may get no token. */
async function awsRegion(token: string | undefined): Promise<unknown> {
  process.env['AWS_EC2_METADATA_SERVICE_ENDPOINT'] = await serve((path) =>
    path.endsWith('/token') ? token : 'eu-north-1',
  );
  let region = '';
  const endpoint = await serve((_, { authorization }) => {
    region = /=from-env\/\d+\/([\w-]+)\/ec2\//.exec(authorization ?? '')?.[1] ?? '';
    return '<DescribeInstancesResponse/>';
  });
  Object.assign(process.env, { AWS_ACCESS_KEY_ID: 'from-env', AWS_SECRET_ACCESS_KEY: 'b' });
  await awsAddresses({ tag_key: 'a', tag_value: 'b', endpoint });
  return region;
}

/** Tasks in two clusters, for a task that learns its region from its metadata. */
async function ecs(): Promise<unknown> {
  const task = (arn: string): object => ({
    desiredStatus: arn === '3' ? 'STOPPED' : 'RUNNING',
    tags: [{ key: 'role', value: arn === '2' ? 'web' : 'consul' }],
    attachments: [
      {
        details: [
          { name: 'subnetId', value: 's' },
          { name: 'privateIPv4Address', value: `10.5.0.${arn}` },
        ],
      },
    ],
  });
  const endpoint = await serve((path, headers, body) => {
    if (path === '/v4/task') return { TaskARN: 'arn:aws:ecs:eu-south-1:1:task/a/1' };
    if (headers.authorization?.includes('/eu-south-1/ecs/aws4_request') !== true) return {};
    const input = JSON.parse(body) as {
      cluster?: string;
      family?: string;
      nextToken?: string;
      tasks?: string[];
    };
    const action = String(headers['x-amz-target']).replace('AmazonEC2ContainerServiceV20141113.', '');
    if (action === 'ListClusters')
      return input.nextToken ? { clusterArns: ['b'] } : { clusterArns: ['a'], nextToken: 'more' };
    if (action === 'DescribeTasks') return { tasks: body.includes('TAGS') ? input.tasks?.map(task) : [] };
    if (input.cluster === 'a') return { taskArns: ['1', '2', '3'] };
    return { taskArns: input.family === 'servers' ? ['4'] : ['4', '5'] };
  });
  process.env['ECS_CONTAINER_METADATA_URI_V4'] = `${endpoint}/v4`;
  const entry = `provider=aws service=ecs tag_key=role tag_value=consul access_key_id=a secret_access_key=b endpoint=${endpoint}`;
  return [await discover(entry), await discover(`${entry} ecs_cluster=b ecs_family=servers`)];
}

async function gce(): Promise<unknown> {
  const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
  const file = join(dir, 'gce.json');
  const key = privateKey.export({ type: 'pkcs8', format: 'pem' });
  const account = {
    type: 'service_account',
    project_id: 'p',
    private_key: key,
    client_email: 'x@p',
    client_id: '1',
  };
  writeFileSync(file, JSON.stringify(account));
  const instance = (host: number, more: object = {}): object => ({
    status: 'RUNNING',
    zone: 'https://x/zones/europe-west1-b',
    tags: { items: ['consul'] },
    networkInterfaces: [{ networkIP: `10.1.0.${host}` }],
    ...more,
  });
  const api = await serve((path, { authorization }) => {
    if (authorization?.startsWith('Bearer ') !== true) return {};
    if (path.includes('/projects/of-machine/'))
      return { items: { a: { instances: [instance(authorization === 'Bearer of-machine' ? 8 : 9)] } } };
    if (path.includes('pageToken=more')) return { items: { a: { instances: [instance(5)] } } };
    const others = [
      instance(2, { status: 'TERMINATED' }),
      instance(3, { tags: {} }),
      instance(4, { zone: 'x/zones/us-a' }),
    ];
    return { items: { a: { instances: [instance(1), ...others] }, b: {} }, nextPageToken: 'more' };
  });
  const args = { tag_value: 'consul', zone_pattern: 'europe-.*' };
  // Nothing listens there: the machine is outside GCE.
  process.env['GCE_METADATA_HOST'] = '127.0.0.1:1';
  const outside = await gceAddresses({ ...args, credentials_file: file }, api);
  process.env['GCE_METADATA_HOST'] = await serve((path) =>
    path.endsWith('/project/project-id') ? 'of-machine' : { access_token: 'of-machine' },
  );
  return {
    outside,
    withKey: await gceAddresses({ ...args, credentials_file: file }, api),
    withProject: await gceAddresses({ ...args, credentials_file: file, project_name: 'p' }, api),
    withoutKey: await gceAddresses(args, api),
  };
}

async function azure(): Promise<unknown> {
  const nic = (address: string, tags: object): object => ({
    tags,
    properties: { ipConfigurations: [{ properties: { privateIPAddress: address } }] },
  });
  const manager = await serve((path, { authorization }) => {
    if (authorization !== 'Bearer secret-token') return { value: [] };
    if (path.includes('virtualMachineScaleSets/set/')) return { value: [nic('10.2.0.9', {})] };
    if (path === '/more') return { value: [nic('10.2.0.3', { role: 'consul' })], nextLink: null };
    return { value: [nic('10.2.0.1', { role: 'consul' }), nic('10.2.0.2', {})], nextLink: `${manager}/more` };
  });
  const authority = await serve((path) => {
    const [, tenant] = path.split('/');
    const base = `${authority}/${tenant}`;
    return path.includes('openid-configuration')
      ? {
          issuer: `${base}/v2.0`,
          authorization_endpoint: `${base}/authorize`,
          token_endpoint: `${base}/token`,
          jwks_uri: `${base}/keys`,
        }
      : { token_type: 'Bearer', expires_in: 3600, access_token: 'secret-token' };
  }, true);
  const args = { tenant_id: 't', client_id: 'c', secret_access_key: 's', subscription_id: 'sub' };
  const cloud = { authority, manager };
  const byEnvironment = async (given: Readonly<Record<string, string>>): Promise<unknown> => {
    const env = { AZURE_TENANT_ID: 't', AZURE_CLIENT_ID: 'c', AZURE_SUBSCRIPTION_ID: 'sub', ...given };
    Object.assign(process.env, env);
    const found = await azureAddresses({ resource_group: 'g', vm_scale_set: 'set' }, cloud);
    for (const name of Object.keys(env)) delete process.env[name];
    return found;
  };
  return [
    await azureAddresses({ ...args, tag_name: 'role', tag_value: 'consul' }, cloud),
    await azureAddresses({ ...args, resource_group: 'g', vm_scale_set: 'set' }, cloud),
    await byEnvironment({ AZURE_CLIENT_SECRET: 's' }),
  ];
}

async function k8s(): Promise<unknown> {
  const pod = (host: number, more: object = {}): object => ({
    metadata: {},
    spec: { containers: [{ name: 'c', ports: [{ name: 'serf', containerPort: 9301, hostPort: 9401 }] }] },
    status: {
      phase: 'Running',
      podIP: `10.3.0.${host}`,
      hostIP: '10.9.9.9',
      conditions: [{ type: 'Ready', status: 'True' }],
    },
    ...more,
  });
  const path = '/api/v1/namespaces/default/pods?labelSelector=app%3Dconsul';
  const pods = [
    pod(1),
    pod(2, { metadata: { annotations: { 'consul.hashicorp.com/auto-join-port': 'serf' } } }),
    pod(3, { status: { phase: 'Pending', podIP: '10.3.0.3' } }),
  ];
  const listFor =
    (wanted: string | undefined): Answer =>
    (url, { authorization }) => ({ items: authorization === wanted && url === path ? pods : [] });
  const [secure, plain] = [await serve(listFor('Bearer t'), true), await serve(listFor(undefined))];
  writeFileSync(join(dir, 'token'), 't\n');
  const found = (server: string, user: object, more = ''): Promise<unknown> =>
    discover(`provider=k8s kubeconfig=${kubeconfig({ server }, user)} label_selector="app=consul" ${more}`);
  return {
    token: await found(secure, { token: 't' }),
    hostNetwork: await found(secure, { token: 't' }, 'host_network=true'),
    tokenFile: await found(secure, { token: 'old', tokenFile: 'token' }),
    plain: await found(plain, { token: 't' }),
  };
}

function kubeconfig(cluster: object, user: object): string {
  const file = join(dir, 'kubeconfig');
  writeFileSync(
    file,
    JSON.stringify({
      clusters: [{ name: 'c', cluster: { ...cluster, 'certificate-authority': join(dir, 'ca.pem') } }],
      users: [{ name: 'u', user }],
      contexts: [{ name: 'x', context: { cluster: 'c', user: 'u' } }],
      'current-context': 'x',
    }),
  );
  return file;
}

/** Only the proxy knows the name `cloud.test`. Returns the addresses that were found, and how often the proxy was used for them. */
async function behindProxy(): Promise<unknown> {
  const proxy = await startProxy();
  const secure = await serve((path, _, body): ReturnType<Answer> => {
    if (body.includes('AssumeRoleWithWebIdentity')) {
      const keys =
        '<AccessKeyId>a</AccessKeyId><SecretAccessKey>b</SecretAccessKey><SessionToken>c</SessionToken>';
      return `<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>${keys}</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`;
    }
    if (body.includes('DescribeInstances'))
      return '<DescribeInstancesResponse><reservationSet><item><instancesSet><item><privateIpAddress>10.6.0.1</privateIpAddress></item></instancesSet></item></reservationSet></DescribeInstancesResponse>';
    if (path.includes('openid-configuration'))
      return {
        issuer: `${url}/t/v2.0`,
        authorization_endpoint: `${url}/t/a`,
        token_endpoint: `${url}/t/token`,
        jwks_uri: `${url}/t/k`,
      };
    if (path.includes('/token')) return { token_type: 'Bearer', expires_in: 3600, access_token: 't' };
    if (path.includes('/pods')) return { items: [{ status: { phase: 'Running', podIP: '10.6.0.4' } }] };
    if (path.includes('/compute/')) {
      const instance = {
        status: 'RUNNING',
        zone: 'z',
        tags: { items: ['a'] },
        networkInterfaces: [{ networkIP: '10.6.0.3' }],
      };
      return { items: { a: { instances: [instance] } } };
    }
    return {
      value: [{ properties: { ipConfigurations: [{ properties: { privateIPAddress: '10.6.0.2' } }] } }],
    };
  }, true);
  const url = secure.replace('127.0.0.1', 'cloud.test');
  for (const name of ['AWS_ACCESS_KEY_ID', 'AWS_SECRET_ACCESS_KEY']) delete process.env[name];
  Object.assign(process.env, {
    HTTPS_PROXY: proxy.url,
    AWS_ENDPOINT_URL: url,
    AWS_ROLE_ARN: 'arn:aws:iam::1:role/a',
    AWS_WEB_IDENTITY_TOKEN_FILE: join(dir, 'token'),
  });
  const counted = async (found: Promise<unknown>): Promise<unknown> => [
    await found,
    proxy.asked.splice(0).length,
  ];
  const ofAzure = {
    tenant_id: 't',
    client_id: 'c',
    secret_access_key: 's',
    subscription_id: 's',
    vm_scale_set: 's',
  };
  const ofAws = 'provider=aws region=eu-west-1 tag_key=a tag_value=b';
  const found = {
    aws: await counted(discover(ofAws)),
    azure: await counted(azureAddresses(ofAzure, { authority: url, manager: url })),
    gce: await counted(gceAddresses({ tag_value: 'a' }, url)),
    k8s: await counted(discover(`provider=k8s kubeconfig=${kubeconfig({ server: url }, { token: 't' })}`)),
  };
  process.env['HTTPS_PROXY'] = 'http://user:hunter2@127.0.0.1:1';
  return {
    ...found,
    proxyDown: await discover(`${ofAws} access_key_id=a secret_access_key=b`).catch(String),
  };
}

const exec = await discover('exec=echo 10.4.0.1 10.4.0.2:8301');
console.log(
  JSON.stringify({
    exec,
    aws: await aws(),
    redirect: await awsRedirect(),
    endpoints: await awsEndpoints(),
    region: [await awsRegion('token'), await awsRegion(undefined)],
    ecs: await ecs(),
    gce: await gce(),
    azure: await azure(),
    k8s: await k8s(),
    behindProxy: await behindProxy(),
  }),
);
process.exit(0);
