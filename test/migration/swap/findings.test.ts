import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import type { HostFacts } from '../../../migration/operators/host-facts.ts';
import { readConsulFiles, writeConsulFiles } from '../../../migration/swap/consul-files.ts';
import {
  checkFindings,
  joinFindings,
  lightSessionFindings,
  nameFindings,
  runningFindings,
  servingFindings,
  unmovableFindings,
} from '../../../migration/swap/findings.ts';
import { hostRegistrations, probeOnce } from '../../../migration/swap/host.ts';
import { differenceFindings } from '../../../migration/swap/inspect-settings.ts';
import type { Running, Self } from '../../../migration/swap/running-agent.ts';
import type { AgentConfig } from '../../../compat/config/agent-config.ts';
import { loadAgentConfig } from '../../../compat/config/load-config.ts';
import { noOptions } from '../../../compat/config/load-options.ts';

let dataDir: string;
beforeEach(() => void (dataDir = mkdtempSync(join(tmpdir(), 'grapevine-swap-'))));
afterEach(() => rmSync(dataDir, { recursive: true }));

async function configOf(hcl = ''): Promise<AgentConfig> {
  const flags = { data_dir: dataDir, node_name: 'h1', bind_addr: '127.0.0.1' };
  const loaded = await loadAgentConfig({ ...noOptions, flags, hcl: [hcl] });
  if (!loaded.ok) throw new Error(JSON.stringify(loaded.error.problems));
  return loaded.value;
}

function store(directory: string, name: string, content: object | string): void {
  mkdirSync(join(dataDir, directory), { recursive: true });
  writeFileSync(
    join(dataDir, directory, name),
    typeof content === 'string' ? content : JSON.stringify(content),
  );
}

const texts = (findings: readonly { readonly text: string }[]): readonly string[] =>
  findings.map(({ text }) => text);

test('what a light agent cannot run is named, and an undo leaves its files alone', async () => {
  store('services', 'a1', {
    Service: { ID: 'native', Service: 'native', Port: 1, Connect: { Native: true } },
  });
  store('services', 'a2', '{"Service":');
  store('services', 'a3-1234.tmp', '{');
  store('services', 'a4', { Service: { ID: 'web', Service: 'web' } });
  store('checks', 'b1', {
    Check: { CheckID: 's', Name: 's' },
    ChkType: { ScriptArgs: ['true'], Interval: 1e9 },
  });
  const config = await configOf();
  const files = readConsulFiles(config);
  expect(texts(unmovableFindings(files, hostRegistrations(config, files)))).toEqual([
    expect.stringMatching(/^service "native" is left behind: it is Connect-native/),
    expect.stringMatching(/a2 is left behind/),
    expect.stringMatching(/^check "s" is left behind: Scripts are disabled/),
  ]);
  writeConsulFiles(config, { services: [], checks: [] }, 0);
  expect(readdirSync(join(dataDir, 'services'))).toEqual(['a1', 'a2', 'a3-1234.tmp']);
});

test.each([
  ['the same', 1, { web: 80 }, []],
  ['the same, which no token may see', 1, {}, []],
  ['one more', 2, { web: 80, db: 1 }, [/runs service "db", which is in none of these files/]],
  ['one more, which no token may see', 2, { web: 80 }, [/runs 1 service more/]],
  ['one less', 0, {}, [/"web" is in these files, but Consul's agent does not run it/]],
  ['another port', 1, { web: 81 }, [/"web" runs with another name, address, port or tags/]],
] as const)("Consul's agent is compared with its files: it runs %s", async (_, total, ports, expected) => {
  const config = await configOf('service { name = "web" port = 80 }');
  const files = readConsulFiles(config);
  const self = { Stats: { agent: { services: String(total), checks: '0' } } } as Self;
  const services = Object.entries(ports).map(
    ([id, Port]) => [id, { Service: id, Address: '', Port }] as const,
  );
  const running: Running = { services: Object.fromEntries(services), results: new Map() };
  expect(texts(runningFindings(self, running, hostRegistrations(config, files), files))).toEqual(
    expected.map((pattern) => expect.stringMatching(pattern)),
  );
});

test("a check that fails only in this process is named, and one that fails at Consul's agent too is not", async () => {
  const check = (id: string): string =>
    `{ id = "${id}" name = "n" args = ["${dataDir}/absent"] interval = "1h" }`;
  const config = await configOf(
    `enable_local_script_checks = true checks = [${check('here')}, ${check('both')}]`,
  );
  const here = await probeOnce(config, hostRegistrations(config, readConsulFiles(config)).checks);
  const atConsul = new Map([
    ['here', { status: 'passing', output: '' }],
    ['both', { status: 'critical', output: '' }],
  ] as const);
  expect(texts(checkFindings(atConsul, here))).toEqual([
    expect.stringMatching(/^check "here" is passing at Consul's agent, but fails here/),
  ]);
});

test.each([
  ['127.0.0.1:8125', []],
  [
    'unix:///var/run/datadog/dsd.socket',
    [{ level: 'loses', text: expect.stringMatching(/^DogStatsD would get no more metrics.*dsd.socket/) }],
  ],
])(
  'the swap of a host or server says whether dogstatsd_addr = %s gets no more metrics',
  async (address, findings) => {
    const running = { DisableRemoteExec: true } as Self['DebugConfig'];
    const config = await configOf(`telemetry { dogstatsd_addr = "${address}" }`);
    expect(differenceFindings(config, running, running)).toEqual(findings);
  },
);

test('an HTTPS port with a certificate from auto_encrypt is a loss', async () => {
  const hcl = 'auto_encrypt { tls = true } ports { https = 8501 }';
  const light = 'grapevine { gateways = ["https://127.0.0.1:1"] }';
  expect(servingFindings(await configOf(light))).toEqual([]);
  expect(servingFindings(await configOf(`${light} ${hcl}`))).toEqual([
    { level: 'loses', text: expect.stringContaining('the HTTPS port 8501 closes') },
  ]);
});

test.each([
  ['', ['note']],
  ['retry_join = []', ['note']],
  ['retry_join = ["10.0.0.1"]', []],
  ['retry_join = ["provider=aws tag_key=consul tag_value=server"]', []],
  ['start_join = ["10.0.0.1"]', []],
])("an undo warns if Consul's agent would have nobody to join: %j", async (hcl, levels) => {
  const config = await configOf(`grapevine { gateways = ["https://127.0.0.1:1"] } ${hcl}`);
  expect(joinFindings(config).map(({ level }) => level)).toEqual(levels);
});

const nothingAtConsul = {
  isAgentAlive: true,
  sessions: [],
  missingRights: [],
  services: [],
  checks: {},
  readsEvents: false,
  keeping: { nodeId: '', problems: [] },
};
const factsOf = (node: string, consul: Partial<HostFacts['consul']> = {}): HostFacts => ({
  node,
  phase: 'mirror',
  consul: { ...nothingAtConsul, ...consul },
});

test.each([
  ['53 characters', factsOf('n'.repeat(53)), []],
  ['54 characters', factsOf('n'.repeat(54)), ['loses']],
  ['63 characters and a domain', factsOf(`${'n'.repeat(63)}.example`), ['loses']],
  ['two labels of 40 characters', factsOf(`${'n'.repeat(40)}.${'n'.repeat(40)}`), []],
  [
    '54 characters that Consul has with the prefix already',
    factsOf('n'.repeat(54), { checks: { a: 'passing' } }),
    ['note'],
  ],
  ['54 characters in final', { ...factsOf('n'.repeat(54)), phase: 'final' as const }, []],
])('a name is a loss if the prefix takes it beyond a DNS label: %s', (_, facts, levels) => {
  expect(nameFindings(facts).map(({ level }) => level)).toEqual(levels);
});

const holder = (KeyCount: number) => ({
  Name: 's',
  Node: 'grapevine-h',
  Keys: [],
  KeysComplete: true,
  KeyCount,
});

test.each([
  ['no session', factsOf('h', { lightSessions: [] }), [], []],
  ['a session without a lock', factsOf('h', { lightSessions: ['s'] }), [holder(0)], ['note']],
  ['a session that no token may see', factsOf('h', { lightSessions: ['s'] }), [], ['loses']],
  ['a lock, while Consul does not tell the sessions', factsOf('h'), [holder(1)], ['loses']],
  ['no gateway', undefined, [], ['note']],
])(
  'an undo is refused only for a session that holds a lock or may hold one: %s',
  (_, facts, holders, levels) => {
    expect(lightSessionFindings(facts, holders).map(({ level }) => level)).toEqual(levels);
  },
);

test.each([
  ['Consul owns the keys', [], []],
  ['the session depends on a check that starts critical', ['s'], ['loses']],
  ['the gateways own keys', undefined, ['loses']],
])(
  'an undo that hands the membership over keeps a lock only if that is safe: %s',
  (_, probedSessions, levels) => {
    const facts = factsOf('h', {
      lightSessions: ['s'],
      keeping: { nodeId: '', problems: [], probedSessions },
    });
    expect(lightSessionFindings(facts, [holder(1)], true).map(({ level }) => level)).toEqual(levels);
  },
);
