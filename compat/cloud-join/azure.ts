import {
  AzureAuthorityHosts,
  ClientCertificateCredential,
  ClientSecretCredential,
  ManagedIdentityCredential,
  UsernamePasswordCredential,
  type TokenCredential,
  type TokenCredentialOptions,
} from '@azure/identity';
import type { CloudArguments } from './arguments.ts';
import { agentFor, ask } from './ask.ts';

interface Page {
  readonly value: readonly {
    readonly tags?: Readonly<Record<string, string>>;
    readonly properties: {
      readonly ipConfigurations?: readonly { readonly properties: { readonly privateIPAddress?: string } }[];
    };
  }[];
  readonly nextLink?: string | null;
}

export interface Cloud {
  /** The service that issues tokens, and the API that is called with them. */
  readonly authority: string;
  readonly manager: string;
}

const clouds: Readonly<Record<string, Cloud>> = {
  azurepubliccloud: {
    authority: AzureAuthorityHosts.AzurePublicCloud,
    manager: 'https://management.azure.com',
  },
  azurechinacloud: {
    authority: AzureAuthorityHosts.AzureChina,
    manager: 'https://management.chinacloudapi.cn',
  },
  azureusgovernmentcloud: {
    authority: AzureAuthorityHosts.AzureGovernment,
    manager: 'https://management.usgovcloudapi.net',
  },
};

/** The network interfaces with this tag, or of this scale set. */
export async function azureAddresses(
  args: CloudArguments,
  cloud = cloudOf(args),
): Promise<readonly string[]> {
  const {
    tag_name: tag = '',
    tag_value: value = '',
    resource_group: group = '',
    vm_scale_set: scaleSet = '',
  } = args;
  const subscription =
    args['subscription_id'] || process.env['ARM_SUBSCRIPTION_ID'] || process.env['AZURE_SUBSCRIPTION_ID'];
  if (!subscription) throw new Error('subscription_id is missing');
  const ofAll = 'providers/Microsoft.Network/networkInterfaces?api-version=2024-05-01';
  const ofScaleSet = `resourceGroups/${group}/providers/Microsoft.Compute/virtualMachineScaleSets/${scaleSet}/networkInterfaces?api-version=2018-10-01`;
  const token = await credentialOf(args, cloud).getToken(`${cloud.manager}/.default`);
  const addresses: string[] = [];
  let url: string | undefined =
    `${cloud.manager}/subscriptions/${subscription}/${scaleSet === '' ? ofAll : ofScaleSet}`;
  while (url !== undefined) {
    const headers = { authorization: `Bearer ${token?.token}` };
    const page = JSON.parse(await ask('cloud', 'listing network interfaces', url, { headers })) as Page;
    for (const { tags, properties } of page.value) {
      if (scaleSet === '' && tags?.[tag] !== value) continue;
      const found = (properties.ipConfigurations ?? []).map((each) => each.properties.privateIPAddress);
      addresses.push(...found.filter((address) => address !== undefined));
    }
    url = page.nextLink || undefined;
  }
  return addresses;
}

function cloudOf(args: CloudArguments): Cloud {
  const environment = args['environment'] || process.env['AZURE_ENVIRONMENT'] || 'AzurePublicCloud';
  const cloud = clouds[environment.toLowerCase()];
  if (cloud === undefined) throw new Error(`environment cannot be ${JSON.stringify(environment)}`);
  return cloud;
}

const connections: TokenCredentialOptions = {
  additionalPolicies: [
    {
      position: 'perCall',
      policy: {
        name: 'connections',
        sendRequest: (request, next) =>
          next(Object.assign(request, { agent: agentFor(new URL(request.url)) })),
      },
    },
  ],
};

/**
 * In Consul's order: a secret in the arguments or in `ARM_*`; a secret, a certificate or a password in `AZURE_*`; and else the
 * managed identity of this machine.
 */
function credentialOf(args: CloudArguments, { authority }: Cloud): TokenCredential {
  const { env } = process;
  const options = { ...connections, authorityHost: authority, disableInstanceDiscovery: true };
  const tenant = args['tenant_id'] || env['ARM_TENANT_ID'];
  const client = args['client_id'] || env['ARM_CLIENT_ID'];
  const secret = args['secret_access_key'] || env['ARM_CLIENT_SECRET'];
  if (tenant && client && secret) return new ClientSecretCredential(tenant, client, secret, options);

  const ids = (): readonly [tenant: string, client: string] => {
    const [tenantId, clientId] = [env['AZURE_TENANT_ID'] || tenant, env['AZURE_CLIENT_ID'] || client];
    if (tenantId && clientId) return [tenantId, clientId];
    throw new Error('the credentials in the environment need AZURE_TENANT_ID and AZURE_CLIENT_ID');
  };
  if (env['AZURE_CLIENT_SECRET'])
    return new ClientSecretCredential(...ids(), env['AZURE_CLIENT_SECRET'], options);
  const certificatePath = env['AZURE_CERTIFICATE_PATH'] || env['AZURE_CLIENT_CERTIFICATE_PATH'];
  if (certificatePath) {
    if (/\.(?:pfx|p12)$/i.test(certificatePath)) {
      throw new Error(
        `${certificatePath} must be PEM, with certificate and key: convert it with openssl pkcs12 -noenc`,
      );
    }
    const certificatePassword = env['AZURE_CERTIFICATE_PASSWORD'] || env['AZURE_CLIENT_CERTIFICATE_PASSWORD'];
    const certificate = { certificatePath, ...(certificatePassword ? { certificatePassword } : {}) };
    return new ClientCertificateCredential(...ids(), certificate, options);
  }
  if (env['AZURE_USERNAME'] && env['AZURE_PASSWORD']) {
    return new UsernamePasswordCredential(...ids(), env['AZURE_USERNAME'], env['AZURE_PASSWORD'], options);
  }
  const clientId = client || env['AZURE_CLIENT_ID'];
  return new ManagedIdentityCredential({ ...connections, ...(clientId && { clientId }) });
}
