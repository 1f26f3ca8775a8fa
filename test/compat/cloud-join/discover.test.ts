import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { parseArguments, shownDiscovery } from '../../../compat/cloud-join/arguments.ts';
import { discover, discoveryProblem } from '../../../compat/cloud-join/discover.ts';
import { projectRoot, runCommand } from '../../support/agent-process.ts';
import { TestAuthority } from '../../support/certificates.ts';

let authority: TestAuthority;
beforeAll(() => {
  authority = new TestAuthority();
});
afterAll(() => authority.remove());

test('the clouds and a program name the addresses to join, as their arguments say', async () => {
  authority.issue('cert', 'cloud.test');
  const loopbackAlone =
    'ip link set lo up && cd "$1" && mv cert-key.pem key.pem && cd "$2" && shift 2 && exec "$@"';
  const program = [
    process.execPath,
    '--import',
    'tsx',
    'test/compat/cloud-join/mocks.ts',
    authority.directory,
  ];
  const { stdout, stderr } = await runCommand(
    'unshare',
    [
      '--map-root-user',
      '--net',
      'sh',
      '-c',
      loopbackAlone,
      'sh',
      authority.directory,
      projectRoot(),
      ...program,
    ],
    { env: { SSL_CERT_FILE: authority.caFile, HOME: authority.directory } },
  );
  expect({ found: stdout === '' ? stderr : (JSON.parse(stdout) as unknown) }).toEqual({
    found: {
      exec: ['10.4.0.1', '10.4.0.2:8301'],
      aws: [
        ['10.0.0.1', '10.0.0.2'],
        ['192.0.2.1', '192.0.2.2'],
        ['2001:db8::1:1', '2001:db8::2:1'],
        ['10.0.0.1', '10.0.0.2'],
      ],
      endpoints: [
        'https://ec2.cn-north-1.amazonaws.com.cn',
        'https://ec2-fips.us-east-1.amazonaws.com',
        'https://ec2.us-gov-west-1.amazonaws.com',
        'https://ec2.eu-west-1.api.aws',
        'https://ec2.example',
        'https://ec2.eu-west-1.amazonaws.com',
      ],
      redirect: [expect.stringContaining('DescribeInstances: 307'), false],
      region: ['eu-north-1', 'eu-north-1'],
      ecs: [['10.5.0.1', '10.5.0.4', '10.5.0.5'], ['10.5.0.4']],
      gce: {
        outside: ['10.1.0.1', '10.1.0.5'],
        withKey: ['10.1.0.9'],
        withProject: ['10.1.0.1', '10.1.0.5'],
        withoutKey: ['10.1.0.8'],
      },
      azure: [['10.2.0.1', '10.2.0.3'], ['10.2.0.9'], ['10.2.0.9']],
      k8s: {
        token: ['10.3.0.1', '10.3.0.2:9301'],
        hostNetwork: ['10.9.9.9', '10.9.9.9:9401'],
        tokenFile: ['10.3.0.1', '10.3.0.2:9301'],
        plain: ['10.3.0.1', '10.3.0.2:9301'],
      },
      // AWS and Azure also fetch their credentials through it.
      behindProxy: {
        aws: [['10.6.0.1'], 2],
        azure: [['10.6.0.2'], 3],
        gce: [['10.6.0.3'], 1],
        k8s: [['10.6.0.4'], 1],
        proxyDown: expect.stringMatching(
          /^Error: DescribeInstances: https:..cloud.test:\d+: proxy 127.0.0.1:1: connect ECONNREFUSED/,
        ),
      },
    },
  });
});

test('arguments may be quoted, and what is none is told', () => {
  expect(parseArguments('provider=aws  tag_value="a \\"b\\" c" region=')).toEqual({
    ok: true,
    value: { provider: 'aws', tag_value: 'a "b" c', region: '' },
  });
  expect(discoveryProblem('provider=aws tag')).toBe('not of the form name=value: "tag"');
  expect(discoveryProblem('provider=aws tag_key=a')).toBeUndefined();
});

test('what a log says of a failed discovery has none of its arguments, in whatever order they are', async () => {
  expect(shownDiscovery('secret_access_key=hunter2 provider=aws tag_key=a')).toBe('provider=aws');
  expect(shownDiscovery('exec=/bin/false hunter2')).toBe('exec=/bin/false');
  await expect(discover('exec=false hunter2')).rejects.toThrow(/^exit status 1: $/);
});
