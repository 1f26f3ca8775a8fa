import { DescribeInstancesCommand, EC2Client, type Instance } from '@aws-sdk/client-ec2';
import { MetadataService } from '@aws-sdk/ec2-metadata-service';
import type { CloudArguments } from './arguments.ts';
import { ecsAddresses } from './aws-ecs.ts';

/** The running instances of EC2, or tasks of ECS, with this tag. Region and credentials are those of this machine unless given. */
export async function awsAddresses(args: CloudArguments): Promise<readonly string[]> {
  const { endpoint } = args;
  const {
    access_key_id: accessKeyId,
    secret_access_key: secretAccessKey,
    session_token: sessionToken,
  } = args;
  const client = new EC2Client({
    region: args['region'] || (await ownRegion()),
    ...(endpoint ? { endpoint } : {}),
    ...(accessKeyId && secretAccessKey
      ? { credentials: { accessKeyId, secretAccessKey, ...(sessionToken ? { sessionToken } : {}) } }
      : {}),
  });
  try {
    return await (args['service'] === 'ecs' ? ecsAddresses(args, client.config) : ec2Addresses(args, client));
  } finally {
    client.destroy();
  }
}

async function ec2Addresses(args: CloudArguments, client: EC2Client): Promise<readonly string[]> {
  const { tag_key: key = '', tag_value: value = '' } = args;
  const kind = args['addr_type'] || 'private_v4';
  const addresses: string[] = [];
  let NextToken: string | undefined;
  do {
    const page = await client.send(
      new DescribeInstancesCommand({
        Filters: [
          { Name: `tag:${key}`, Values: [value] },
          { Name: 'instance-state-name', Values: ['running'] },
        ],
        ...(NextToken === undefined ? {} : { NextToken }),
      }),
    );
    for (const { Instances = [] } of page.Reservations ?? []) {
      addresses.push(...Instances.flatMap((instance) => addressOf(instance, kind) ?? []));
    }
    ({ NextToken } = page);
  } while (NextToken);
  return addresses;
}

/** A task of ECS may have no access to the metadata of an instance. Its region is part of its ARN. */
async function ownRegion(): Promise<string> {
  const ofTask = process.env['ECS_CONTAINER_METADATA_URI_V4'];
  if (!ofTask) return new MetadataService().request('/latest/meta-data/placement/region', {});
  const { TaskARN = '' } = (await (await fetch(`${ofTask}/task`)).json()) as { readonly TaskARN?: string };
  const region = TaskARN.split(':')[3];
  if (!region)
    throw new Error(`the ARN of this task names no region: ${JSON.stringify(TaskARN)}; set region=`);
  return region;
}

function addressOf(instance: Instance, kind: string): string | undefined {
  switch (kind) {
    case 'private_v4':
      return instance.PrivateIpAddress;
    case 'public_v4':
      return instance.PublicIpAddress;
    case 'public_v6':
      return instance.NetworkInterfaces?.flatMap(({ Ipv6Addresses = [] }) => Ipv6Addresses)[0]?.Ipv6Address;
    default:
      throw new Error(`addr_type cannot be ${JSON.stringify(kind)}: private_v4, public_v4 or public_v6`);
  }
}
