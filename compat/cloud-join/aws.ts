import { parseXML } from '@aws-sdk/xml-builder';
import type { CloudArguments } from './arguments.ts';
import { openAwsApi, type AwsApi } from './aws-api.ts';
import { ecsAddresses } from './aws-ecs.ts';

/** Where an instance has each type of address, in the XML of DescribeInstances. Any other type means `private_v4`. */
const addressPaths = new Map([
  ['public_v4', 'ipAddress'],
  ['public_v6', 'networkInterfaceSet/item/ipv6AddressesSet/item/ipv6Address'],
]);

/** The running instances of EC2, or tasks of ECS, with this tag. */
export async function awsAddresses(args: CloudArguments): Promise<readonly string[]> {
  return args['service'] === 'ecs'
    ? ecsAddresses(args, await openAwsApi('ecs', args))
    : ec2Addresses(args, await openAwsApi('ec2', args));
}

async function ec2Addresses(args: CloudArguments, post: AwsApi): Promise<readonly string[]> {
  const path = addressPaths.get(args['addr_type'] ?? '') ?? 'privateIpAddress';
  const query = new URLSearchParams({
    Action: 'DescribeInstances',
    Version: '2016-11-15',
    'Filter.1.Name': `tag:${args['tag_key'] ?? ''}`,
    'Filter.1.Value.1': args['tag_value'] ?? '',
    'Filter.2.Name': 'instance-state-name',
    'Filter.2.Value.1': 'running',
  });
  const addresses: string[] = [];
  for (;;) {
    const body = query.toString().replaceAll('+', '%20');
    const xml = await post(
      'DescribeInstances',
      { 'content-type': 'application/x-www-form-urlencoded' },
      body,
    );
    const [page] = elementsAt(parseXML(xml), 'DescribeInstancesResponse');
    addresses.push(
      ...elementsAt(page, 'reservationSet/item/instancesSet/item').flatMap(
        (each) => textAt(each, path) ?? [],
      ),
    );
    const next = textAt(page, 'nextToken');
    if (next === undefined) return addresses;
    query.set('NextToken', next);
  }
}

/** The parser gives one child as an object, and several of one name as an array. */
function elementsAt(root: unknown, path: string): readonly unknown[] {
  let found = [root];
  for (const name of path.split('/'))
    found = found.flatMap((each) => (each as Record<string, unknown> | undefined)?.[name] ?? []);
  return found;
}

function textAt(root: unknown, path: string): string | undefined {
  return elementsAt(root, path).find((each): each is string => typeof each === 'string' && each !== '');
}
