import { beforeAll, expect, test } from '@jest/globals';
import { connectionKinds } from '../../../compat/connections/kinds.ts';
import { projectRoot, runCommand } from '../../support/agent-process.ts';
import { describeNeeding } from '../../support/tools.ts';

const all = Object.keys(connectionKinds).toSorted();
const allBut = (some: readonly string[]): readonly string[] => all.filter((kind) => !some.includes(kind));
const withoutAuthority = ['cloudMetadata', 'watchHandler'];
const withoutServerName = ['cloudMetadata', 'login', 'watchHandler'];
const proxied = ['cloud', 'command', 'grpcCheck', 'httpCheck', 'login', 'watchHandler'];
const proxiedPlain = proxied.filter((kind) => kind !== 'grpcCheck');

describeNeeding(['openssl', 'namespaces'], 'every kind of connection', () => {
  let found: Readonly<Record<string, readonly string[]>>;

  beforeAll(async () => {
    const network =
      'ip link set lo up && ip address add 192.0.2.1 dev lo && ip address add 2001:db8::1 dev lo nodad';
    const program = [process.execPath, '--import', 'tsx', 'test/compat/connections/every-kind.ts'];
    const script = `${network} && cd "$0" && exec "$@"`;
    const { stdout, stderr } = await runCommand('unshare', [
      '-rn',
      'sh',
      '-c',
      script,
      projectRoot(),
      ...program,
    ]);
    if (stdout === '') throw new Error(stderr);
    found = JSON.parse(stdout) as typeof found;
  });

  test("trusts the machine's authorities, also an intermediate one, and no other", () => {
    expect(found).toMatchObject({ machine: all, unknown: [] });
  });

  test('trusts a configured intermediate authority or certificate, and then neither its sibling nor the machine', () => {
    expect(found).toMatchObject({
      configured: allBut(withoutAuthority),
      pinned: allBut(withoutAuthority),
      sibling: [],
      machineBesideConfigured: withoutAuthority,
    });
  });

  test('requires the name, IPv4 or IPv6 address that it dials', () => {
    expect(found).toMatchObject({ byName: all, ipv6: all, wrongName: [], wrongIpv4: [], wrongIpv6: [] });
  });

  test('requires a configured server name instead, which may be an address or match a wildcard', () => {
    expect(found).toMatchObject({
      serverName: allBut(withoutServerName),
      addressAsName: allBut(withoutServerName),
      wildcard: all,
      belowWildcard: withoutServerName,
    });
  });

  test('takes a Common Name only among agents', () => {
    expect(found['commonName']).toEqual(['gateway', 'migration']);
  });

  test('takes the proxy of the environment where Consul does, and never among agents', () => {
    expect(found).toMatchObject({
      proxied,
      proxiedIpv6: proxied,
      proxiedWrongName: [],
      proxiedPlain,
      socks: proxied,
      socksPlain: proxiedPlain,
      exempt: [],
      proxyRefuses: allBut(proxied),
    });
  });
});
