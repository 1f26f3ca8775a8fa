import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { inPlace } from '../../../migration/init/in-place.ts';
import { printedStep } from '../../../migration/init/printed-steps.ts';
import { commandsWith, isPlainAddress, scriptsOf, type Script } from '../../../migration/init/scripts.ts';
import { separate } from '../../../migration/init/separate.ts';
import type { Basis, Step } from '../../../migration/init/way.ts';
import { must } from '../../../src/kernel/assert.ts';
import { runCommand, type CommandResult } from '../../support/agent-process.ts';
import { describeWithTool } from '../../support/tools.ts';

// What needs no machines. `npm run chaos -- cut` runs the scripts at real sites, over real ssh.

const place = mkdtempSync(join(tmpdir(), 'grapevine-scripts-'));
afterAll(() => rmSync(place, { recursive: true }));

const names = [
  'web',
  '$(touch hit)',
  "'; touch hit; '",
  '`touch hit`',
  'a\nEND\ntouch hit\n',
  '\u001b[2J',
  '*',
];
const member = (name: string, address: string) => ({ name, address, gossipPort: 8301 });
const settings: Record<string, unknown> = {
  ServerMode: true,
  ServerPort: 8300,
  DNSDomain: 'consul.',
  HTTPSPort: 8501,
};
const basis: Basis = {
  site: {
    servers: [1, 2, 3].map((n) => member(`server-${n}`, `10.0.0.${n}`)),
    hosts: Array.from({ length: 120 }, (_, n) => member(names[n] ?? `host-${n}`, `10.0.1.${n}`)),
    findings: [],
  },
  farSites: [],
  datacenter: 'dc1',
  fields: (...fields) => fields.map((field) => settings[field]).find((value) => value !== undefined),
  directory: 'files',
  gossipKey: 'the-gossip-key',
  token: 'the-migration-token',
};
const regions = [{ name: 'eu', addresses: ['10.0.2.1', '10.0.2.2', '10.0.2.3'] }];
const ways = {
  'in place': inPlace(basis, ['-token=TOKEN']).steps,
  separate: separate({
    ...basis,
    regions,
    sources: ['https://10.0.0.1:8501'],
    serverName: 'server.dc1.consul',
    departures: [],
    abroad: [],
    flags: ['-ca-file=ca.pem'],
  }).steps,
};

function scripts(steps: readonly Step[]): readonly Script[] {
  const functions = readFileSync('bin/script-functions.sh', 'utf8');
  return scriptsOf(steps, {
    directory: 'files',
    functions,
    hasAcls: true,
    tokenFile: undefined,
    accessor: 'the-accessor',
  });
}

/** This ssh records its arguments, and reaches no machine. */
async function runWithoutMachines(
  { text }: Script,
  env: object,
): Promise<CommandResult & { readonly reached: readonly string[] }> {
  const cwd = mkdtempSync(join(place, 'run-'));
  mkdirSync(join(cwd, 'bin'));
  const ssh =
    '#!/bin/sh\nwhile [ "$1" != -- ]; do shift; done\necho "$2" >>reached\necho "No route to host" >&2\nexit 255\n';
  writeFileSync(join(cwd, 'bin/ssh'), ssh, { mode: 0o755 });
  writeFileSync(join(cwd, 'reached'), '');
  writeFileSync(join(cwd, 'script.sh'), text);
  const result = await runCommand('sh', ['script.sh'], {
    cwd,
    stdin: 'y\n'.repeat(9),
    env: { PATH: `${cwd}/bin:${process.env['PATH']}`, CONSUL_HTTP_TOKEN_FILE: '', ...env },
  });
  expect(existsSync(join(cwd, 'hit'))).toBe(false);
  return { ...result, reached: readFileSync(join(cwd, 'reached'), 'utf8').split('\n').filter(Boolean) };
}

test('a site of any size takes four more commands after `migrate init`', () => {
  const steps = ways['in place'];
  const printed = steps.map((step) => printedStep(step, { kind: 'systemd' }));
  expect(commandsWith(scripts(steps), printed)).toEqual([
    'files/swap.sh',
    'grapevine migrate run -to cutover -evidence 30m -token=TOKEN',
    'grapevine migrate finish -token=TOKEN',
    'files/finish.sh',
  ]);
});

test.each(Object.entries(ways))('no script has a secret, forces a swap or skips a gate: %s', (_, steps) => {
  for (const { text } of scripts(steps))
    expect(text.replace(/^# name_force[^]*?^}$/m, '')).not.toMatch(
      /the-gossip-key|the-migration-token|-force|-skip|-yes/,
    );
});

test.each(Object.entries(ways))('a printed command that sends a file gets no terminal: %s', (_, steps) => {
  const commands = steps.flatMap((step) => printedStep(step, { kind: 'systemd' }).commands);
  const sending = commands.filter((command) => /^ssh .* < /.test(command));
  expect(new Set(sending.map((command) => command.split(' ')[1]))).toEqual(new Set(['-T']));
});

test('a script lists all machines with their names as text, and changes none while a server cannot be reached', async () => {
  const { code, stdout, stderr, reached } = await runWithoutMachines(must(scripts(ways['in place'])[0]), {
    CONSUL_HTTP_TOKEN: 'token',
  });
  expect([code, stderr]).toEqual([
    1,
    expect.stringMatching(/10.0.0.1: No route to host.*a server cannot be changed/s),
  ]);
  const { servers, hosts } = basis.site;
  expect(reached.toSorted()).toEqual([...servers, ...hosts].map(({ address }) => address).toSorted());
  expect(stdout).toContain('host dc1 10.0.1.1 "$(touch hit)"\n');
  expect(stdout).not.toContain('\u001b');
});

test('a script asks no machine without the token that it will need', async () => {
  expect(
    await runWithoutMachines(must(scripts(ways['in place'])[0]), { CONSUL_HTTP_TOKEN: '' }),
  ).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('CONSUL_HTTP_TOKEN'),
    reached: [],
  });
});

test.each([
  [{}, true],
  [{ VerifyIncoming: true }, false],
  [{ 'TLS.InternalRPC.VerifyIncoming': true }, false],
  [{ VerifyIncoming: true, ServerMode: false }, true],
])('with %j it is %s that the first script asks about the firewall', (more, asks) => {
  const fields: Basis['fields'] = (field = '') => ({ ...settings, ...more })[field as never];
  const [first] = scripts(inPlace({ ...basis, fields }, []).steps);
  expect(must(first).text.includes('\n  ask_about_firewall 8310 8300\n')).toBe(asks);
});

/** Runs lines in the place of a script's steps. `grapevine` prints its arguments. */
function inScript({ text }: Script, lines: string, stdin = ''): Promise<CommandResult> {
  const cwd = mkdtempSync(join(place, 'run-'));
  writeFileSync(
    join(cwd, 'script.sh'),
    text.replace(/^run .*\n$/m, () => `grapevine() { echo "$*"; }\nsteps() {\n${lines}\n}\nrun\n`),
  );
  return runCommand('sh', ['script.sh'], {
    cwd,
    stdin,
    env: { PATH: process.env['PATH'] ?? '', CONSUL_HTTP_TOKEN: 'token' },
  });
}

test("every command for separate gateways has the operator's CA, be it printed, run or advised", async () => {
  const printed = ways.separate.flatMap((step) => printedStep(step, { kind: 'systemd' }).commands);
  const lines = printed.filter((command) => /grapevine (migrate|acl|catalog|status)/.test(command));
  for (const script of scripts(ways.separate)) {
    const { stdout } = await inScript(
      script,
      "gateways dc1 status; at_url URL 'acl set-agent-token' dns -; typed dc1 status",
    );
    lines.push(...stdout.split('\n').slice(0, 3));
  }
  expect(lines.filter((line) => !/-http-addr=\S+ -ca-file=ca\.pem/.test(line))).toEqual([]);
  expect(lines).toContain('acl set-agent-token -http-addr=URL -ca-file=ca.pem dns -');
});

test('a script has at most eight logins under way, and reaches every machine', async () => {
  const { stdout } = await inScript(
    must(scripts(ways['in place'])[0]),
    `log() { echo 1 >>log; sleep 0.05; echo -1 >>log; }; in_parallel log $(seq 40)
    awk '{ now += $1; if (now > most) most = now } END { print NR / 2, most <= 8 }' log`,
  );
  expect(stdout).toMatch(/^40 1\n/);
});

test('a script asks a server that keeps naming a problem less and less often, and for one minute', async () => {
  const { stdout } = await inScript(
    must(scripts(ways['in place'])[0]),
    `now=0; date() { echo $now; }; sleep() { now=$((now + $1)); }; status() { printf '%s ' $now >>asked; false; }
    soon status || cat asked`,
  );
  expect(stdout).toMatch(/^0 2 6 14 22 30 38 46 54 60 /);
});

test('a second run changes only the machines that are not done, and asks about a loss that the first has not shown', async () => {
  // This `on` runs commands here, with /run in the current directory. The first run is interrupted before it shows its loss.
  const lines = `mkdir run; gateways() { :; }
    on() { command=$(say "$2" | sed 's|/run/|run/|g'); echo token | sh -c "flock() { :; }; grapevine() { echo moved; return $exit; }; $command"; }
    facts() { n=0; for each; do n=$((n + 1)); say "$each" | tr , '\\n' >"$work/10.0.0.$n.check"; done; }
    exit=4; facts 'state joined' 'state joined' 'state joined'
    (refused() { exit 1; }; take_ports dc1) || true
    exit=0; facts 'state swapped,unchecked' 'state swapped' 'state joined'
    take_ports dc1; ls run`;
  const { stdout, stderr } = await inScript(must(scripts(ways['in place'])[0]), lines, 'y\n');
  expect([stdout.match(/^10\.0\.0\.\d$|Go on\?|.*\.loss/gm), stderr]).toEqual([
    ['10.0.0.1', '10.0.0.1', 'Go on?', '10.0.0.3'],
    '10.0.0.1: moved\n',
  ]);
});

test.each(['undo_servers', 'stop_gateways'])(
  '%s changes no server while a host is left out',
  async (step) => {
    const lines = `gateways() { :; }; on() { echo "$1" >>changed; }; trap 'cat changed' EXIT; : >changed
    for n in 1 2 3; do echo 'state swapped' >"$work/10.0.0.$n.check"; done
    echo 10.0.1.7 >"$work/unfit"; ${step} dc1`;
    expect(await inScript(must(scripts(ways['in place'])[2]), `(${lines})`)).toMatchObject({
      code: 1,
      stdout: '',
      stderr: expect.stringContaining('may still use them: 10.0.1.7'),
    });
  },
);

test('a script names the ended sessions also if the operator stops it for a problem of the status', async () => {
  const lines = `soon() { "$@" >"$work/last"; }; gateways() { [ "$2" != status ]; }
    echo 'aaaaaaaa 10.0.0.1 "primary"' >"$work/sessions"; check_step dc1; echo goes on`;
  expect(await inScript(must(scripts(ways['in place'])[1]), lines, 'n\n')).toMatchObject({
    code: 1,
    stdout: expect.stringMatching(/have ended.*\n {2}"primary"\n$/),
  });
});

test.each(Object.entries(ways))(
  'no command substitution has a "case" or a comment, which bash 3.2 misreads: %s',
  (_, steps) => {
    for (const { text } of scripts(steps)) {
      const code = text.replace(/^all_machines[^]*?^END$/m, '');
      for (const { index } of code.matchAll(/\$\((?!\()/g)) {
        let end = index + 2;
        for (let depth = 1; depth > 0 && end < code.length; end++)
          depth += { '(': 1, ')': -1 }[code.charAt(end)] ?? 0;
        expect(code.slice(index, end)).not.toMatch(/\bcase\b|\s# /);
      }
    }
  },
);

test('only IP addresses and host names are given to ssh', () => {
  const plain = ['10.0.0.1', 'fd00::1', '::1', 'db-1.example.com'];
  const others = ['-oProxyCommand=id', 'root@db', '$(id)', '`id`', 'a b', 'a\n', '../a', '*', ''];
  expect([...plain, ...others].filter(isPlainAddress)).toEqual(plain);
});

describeWithTool('shellcheck', 'ShellCheck', () => {
  test.each(Object.entries(ways))('finds nothing in the scripts: %s', async (_, steps) => {
    for (const { text } of scripts(steps))
      expect(await runCommand('shellcheck', ['-'], { stdin: text })).toMatchObject({ code: 0, stdout: '' });
  });

  test('finds no warning in the scripts that run as root', async () => {
    const files = 'bin/consul-unit.sh scripts/package/*.sh scripts/package/consul/*.sh';
    expect(await runCommand('sh', ['-c', `shellcheck --severity=warning ${files}`])).toMatchObject({
      code: 0,
      stdout: '',
    });
  });
});
