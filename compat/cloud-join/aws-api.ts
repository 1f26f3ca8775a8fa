import { partition } from '@aws-sdk/core/client';
import { defaultProvider } from '@aws-sdk/credential-provider-node';
import { MetadataService } from '@aws-sdk/ec2-metadata-service';
import {
  loadConfig,
  NODE_USE_DUALSTACK_ENDPOINT_CONFIG_OPTIONS,
  NODE_USE_FIPS_ENDPOINT_CONFIG_OPTIONS,
} from '@smithy/core/config';
import { Hash } from '@smithy/core/serde';
import { SignatureV4 } from '@smithy/signature-v4';
import { errorText } from '../../src/kernel/error-text.ts';
import type { CloudArguments } from './arguments.ts';
import { agentFor, ask, metadataMsMax } from './ask.ts';

/** Sends a signed POST, and returns the body of the response. `action` names it in an error. */
export type AwsApi = (
  action: string,
  headers: Readonly<Record<string, string>>,
  body: string,
) => Promise<string>;

/** Region, endpoint and credentials are those of the arguments, or else those that AWS's own tools would find. */
export async function openAwsApi(service: 'ec2' | 'ecs', args: CloudArguments): Promise<AwsApi> {
  const {
    access_key_id: accessKeyId,
    secret_access_key: secretAccessKey,
    session_token: sessionToken,
  } = args;
  const region = args['region'] || (await ownRegion());
  const url = new URL(args['endpoint'] || (await endpointOf(service, region)));
  // For roles and single sign-on, which ask further servers.
  const requestHandler = { httpsAgent: agentFor({ protocol: 'https:' }) };
  const credentials =
    accessKeyId && secretAccessKey
      ? { accessKeyId, secretAccessKey, ...(sessionToken ? { sessionToken } : {}) }
      : defaultProvider({ parentClientConfig: { region }, clientConfig: { requestHandler } });
  const signer = new SignatureV4({ service, region, credentials, sha256: Hash.bind(null, 'sha256') });
  return async (action, given, body) => {
    const { protocol, hostname, pathname: path, host } = url;
    const { headers } = await signer.sign({
      method: 'POST',
      protocol,
      hostname,
      path,
      headers: { ...given, host },
      body,
    });
    return ask('cloud', action, url, { method: 'POST', headers, body });
  };
}

/** It follows `AWS_ENDPOINT_URL`, `AWS_USE_FIPS_ENDPOINT`, `AWS_USE_DUALSTACK_ENDPOINT`, and their keys in `~/.aws/config`. */
export async function endpointOf(service: 'ec2' | 'ecs', region: string): Promise<string> {
  const configured = await loadConfig({
    environmentVariableSelector: (env) =>
      env[`AWS_ENDPOINT_URL_${service.toUpperCase()}`] || env['AWS_ENDPOINT_URL'] || undefined,
    configFileSelector: (profile, file) =>
      file?.[`services.${profile['services']}`]?.[`${service}.endpoint_url`] ?? profile['endpoint_url'],
    default: '',
  })();
  const ignore = await loadConfig({
    environmentVariableSelector: (env) => env['AWS_IGNORE_CONFIGURED_ENDPOINT_URLS'],
    configFileSelector: (profile) => profile['ignore_configured_endpoint_urls'],
    default: 'false',
  })();
  if (configured && ignore !== 'true') return configured;
  const { name, dnsSuffix, dualStackDnsSuffix } = partition(region);
  const isFips = await loadConfig(NODE_USE_FIPS_ENDPOINT_CONFIG_OPTIONS)();
  const isDualStack = await loadConfig(NODE_USE_DUALSTACK_ENDPOINT_CONFIG_OPTIONS)();
  // In GovCloud the ordinary endpoint of EC2 is the one for FIPS.
  const hasSuffix = isFips && (service !== 'ec2' || name !== 'aws-us-gov' || isDualStack);
  return `https://${service}${hasSuffix ? '-fips' : ''}.${region}.${isDualStack ? dualStackDnsSuffix : dnsSuffix}`;
}

/** A task of ECS may have no access to the metadata of an instance. Its region is part of its ARN. */
async function ownRegion(): Promise<string> {
  const ofTask = process.env['ECS_CONTAINER_METADATA_URI_V4'];
  if (!ofTask) return regionOfInstance();
  const task = await ask('cloudMetadata', 'reading the region of this task', `${ofTask}/task`);
  const { TaskARN = '' } = JSON.parse(task) as { readonly TaskARN?: string };
  const region = TaskARN.split(':')[3];
  if (!region)
    throw new Error(`the ARN of this task names no region: ${JSON.stringify(TaskARN)}; set region=`);
  return region;
}

/** In a container the response with the token of IMDSv2 may never arrive. After the timeout the library asks without a token. */
async function regionOfInstance(): Promise<string> {
  const metadata = new MetadataService({ httpOptions: { timeout: metadataMsMax }, retries: 0 });
  try {
    return await metadata.request('/latest/meta-data/placement/region', {});
  } catch (cause) {
    throw new Error(`the region of this machine cannot be read (${errorText(cause)}): set region=`, {
      cause,
    });
  }
}
