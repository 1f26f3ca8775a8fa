import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { GoogleAuth, JWT } from 'google-auth-library';
import { errorText } from '../../src/kernel/error-text.ts';
import type { CloudArguments } from './arguments.ts';
import { agentFor, ask, RefusedError } from './ask.ts';

interface Instance {
  readonly status: string;
  readonly zone: string;
  readonly tags?: { readonly items?: readonly string[] };
  readonly networkInterfaces?: readonly { readonly networkIP?: string }[];
}

interface Page {
  /** By zone. */
  readonly items?: Readonly<Record<string, { readonly instances?: readonly Instance[] }>>;
  readonly nextPageToken?: string;
}

const scopes = ['https://www.googleapis.com/auth/compute.readonly'];

/** The library is not used for this, because it would ask through the proxy of the environment. */
function readMetadata(path: string): Promise<string> {
  const host = process.env['GCE_METADATA_IP'] || process.env['GCE_METADATA_HOST'] || '169.254.169.254';
  const url = `${host.includes('://') ? host : `http://${host}`}/computeMetadata/v1/${path}`;
  return ask('cloudMetadata', "reading this machine's metadata", url, {
    headers: { 'Metadata-Flavor': 'Google' },
  });
}

/** A file of credentials, as far as it is read without the library. */
type Key = Readonly<Record<string, string | undefined>>;

/** Google's "application default credentials". Without such a file, those of the machine apply. */
function defaultKeyFile(): string | undefined {
  const ofUser = join(homedir(), '.config/gcloud/application_default_credentials.json');
  return process.env['GOOGLE_APPLICATION_CREDENTIALS'] || (existsSync(ofUser) ? ofUser : undefined);
}

/** As in Consul, the project is the machine's, whatever the key's is. Only a machine outside GCE takes that of the environment or key. */
async function defaultProject(key: Key | undefined): Promise<string> {
  try {
    return await readMetadata('project/project-id');
  } catch (cause) {
    const other = process.env['GCLOUD_PROJECT'] || process.env['GOOGLE_CLOUD_PROJECT'] || key?.['project_id'];
    if (other && !(cause instanceof RefusedError)) return other;
    throw new Error(`${errorText(cause)}; set project_name=`, { cause });
  }
}

async function authorization(key: Key | undefined, projectId: string): Promise<Record<string, string>> {
  if (key === undefined) {
    const token = await readMetadata('instance/service-accounts/default/token');
    return { authorization: `Bearer ${(JSON.parse(token) as Key)['access_token']}` };
  }
  const { client_email: email, private_key: privateKey } = key;
  const options = { transporterOptions: { agent: agentFor } };
  if (!email || !privateKey) {
    const auth = new GoogleAuth({ scopes, projectId, credentials: key, clientOptions: options });
    return Object.fromEntries(await auth.getRequestHeaders());
  }
  // The key of a service account signs its token itself, so no other server is asked.
  const client = new JWT({ ...options, email, key: privateKey, scopes });
  client.useJWTAccessWithScope = true;
  return Object.fromEntries(await client.getRequestHeaders());
}

/** The running instances with this network tag. Project and credentials are those of this machine unless given. */
export async function gceAddresses(
  args: CloudArguments,
  api = 'https://compute.googleapis.com',
): Promise<readonly string[]> {
  const { tag_value: tag = '', zone_pattern: zones = '', credentials_file: given } = args;
  const file = given || defaultKeyFile();
  const key = file === undefined ? undefined : (JSON.parse(await readFile(file, 'utf8')) as Key);
  if (given && !(key?.['client_email'] && key['private_key']))
    throw new Error(`${given} is no key of a service account`);
  const project = args['project_name'] || (await defaultProject(key));
  const headers = await authorization(key, project);
  const inZone = new RegExp(zones);
  const addresses: string[] = [];
  let pageToken = '';
  do {
    const url = `${api}/compute/v1/projects/${encodeURIComponent(project)}/aggregated/instances?pageToken=${encodeURIComponent(pageToken)}`;
    const data = JSON.parse(await ask('cloud', 'listing instances', url, { headers })) as Page;
    for (const { status, zone, tags, networkInterfaces } of Object.values(data.items ?? {}).flatMap(
      ({ instances = [] }) => instances,
    )) {
      const isWanted = status === 'RUNNING' && tags?.items?.includes(tag) === true;
      const address = networkInterfaces?.[0]?.networkIP;
      if (isWanted && address !== undefined && inZone.test(zone.replace(/^.*\//, '')))
        addresses.push(address);
    }
    pageToken = data.nextPageToken ?? '';
  } while (pageToken !== '');
  return addresses;
}
