import { execFileSync } from 'node:child_process';
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { afterAll, describe, expect, test } from '@jest/globals';
import { consulUnitOf } from '../site/installation.ts';
import type { Installer } from '../site/installer.ts';
import { installers, strictUnit } from '../site/installers.ts';
import { securePackage } from '../site/packaged.ts';
import { describeNeeding } from '../support/tools.ts';

// A release check boots only some installers. This runs the generator for all of them, and reads what it has written.

const place = mkdtempSync(join(tmpdir(), 'grapevine-units-'));
afterAll(() => rmSync(place, { recursive: true }));

const [agent, consul] = ['grapevine-agent.service', 'consul.service'];
const agentUnit = readFileSync(`deploy/systemd/${agent}`, 'utf8');

/** Returns the generated text of a unit and of its drop-ins. The generator sees a private /etc and /run. */
function generate(
  installer: Installer,
  state: 'installed' | 'swapped' | 'finished',
): (unit: string) => string {
  const root = mkdtempSync(join(place, 'root-'));
  const write = (path: string, text: string): void => {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text);
  };
  const units = 'etc/systemd/system';
  write(`${units}/${consul}`, consulUnitOf(installer));
  write(`${units}/${consul}.d/leave.conf`, '[Service]\nExecStop=/usr/bin/consul leave\n');
  write(`${units}/${agent}`, agentUnit);
  if (state === 'finished') write('etc/grapevine-finished', '');
  if (state === 'swapped') {
    write(`${units}/${agent}.d/consul-settings`, '');
    mkdirSync(join(root, `${units}/${consul}.wants`));
    symlinkSync(`../${agent}`, join(root, `${units}/${consul}.wants/${agent}`));
  }
  const out = join(root, 'out');
  mkdirSync(out);
  const script = 'mount --bind "$0/etc" /etc; mount -t tmpfs none /run; "$1" "$0/out"';
  execFileSync('unshare', ['-rm', 'sh', '-ec', script, root, resolve('bin/consul-unit.sh')]);
  const files = readdirSync(out, { recursive: true, encoding: 'utf8' }).toSorted();
  return (unit) =>
    files
      .filter((file) => file === unit || file.startsWith(`${unit}.d/`))
      .map((file) => readFileSync(join(out, file), 'utf8'))
      .join('\n');
}

/** The values of a list of systemd. An empty one removes those before it. */
function valuesOf(text: string, name: string): readonly string[] {
  const all = Array.from(text.matchAll(new RegExp(`^${name}=(.*)`, 'gm')), ([, value = '']) => value);
  return all.slice(all.lastIndexOf('') + 1);
}

const wordsOf = (text: string): readonly string[] => text.split(/[\s\\]+/).filter(Boolean);

describeNeeding(['namespaces'], 'the units that are generated from the unit of', () => {
  const all: Record<string, Installer> = { ...installers, strictUnit, securePackage };
  describe.each(Object.entries(all))('%s', (_, installer) => {
    const own = consulUnitOf(installer).replaceAll('%p', 'consul');
    const start = [
      'swap',
      '$SWAP_FLAGS',
      ...wordsOf(installer.flags),
      '-config-file=/etc/grapevine-agent.hcl',
    ];
    const startsOf = (text: string): readonly (readonly string[])[] =>
      valuesOf(text, 'ExecStart').map((line) => wordsOf(line).slice(1));

    test.each(['installed', 'swapped'] as const)(
      "give the agent Consul's user, flags and environment, once it is %s",
      (state) => {
        const text = agentUnit + generate(installer, state)(agent);
        expect(startsOf(text)).toEqual([start]);
        expect(valuesOf(text, 'User')).toEqual(valuesOf(own, 'User'));
        for (const name of [
          'Environment',
          'RuntimeDirectory',
          'ProtectSystem',
          'NoNewPrivileges',
          'PrivateTmp',
        ])
          expect(valuesOf(text, name)).toEqual(expect.arrayContaining([...valuesOf(own, name)]));
        const optional = valuesOf(own, 'EnvironmentFile').map((file) => file.replace(/^-?/, '-'));
        expect(valuesOf(text, 'EnvironmentFile')).toEqual([...optional, '-/etc/default/grapevine-agent']);
        // How the process is watched and ended stays ours.
        for (const name of ['Type', 'KillSignal', 'KillMode', 'Restart', 'ExecStop', 'ExecReload', 'PIDFile'])
          expect([name, valuesOf(text, name)]).toEqual([name, valuesOf(agentUnit, name)]);
        expect(valuesOf(text, 'MemoryDenyWriteExecute').at(-1)).toBe('no');
      },
    );

    test('leave Consul alone before the swap, and keep it from starting afterwards', () => {
      expect(generate(installer, 'installed')(consul)).toBe('');
      const unit = generate(installer, 'swapped');
      expect(valuesOf(unit(consul), 'ExecStart')).toEqual(['/bin/sleep infinity']);
      expect(unit(consul)).toContain('# Hides /etc/systemd/system/consul.service.d/leave.conf');
      expect(valuesOf(unit('grapevine-agent-prepare.service'), 'ExecStartPre')).toEqual(
        valuesOf(own, 'ExecStartPre'),
      );
      expect(valuesOf(unit('grapevine-agent-complete.service'), 'ExecStartPost')).toEqual(
        valuesOf(own, 'ExecStartPost'),
      );
    });

    test('let consul.service run Grapevine after the last step, without its ExecStop', () => {
      const text = `${own}\nExecStop=/usr/bin/consul leave\n${generate(installer, 'finished')(consul)}`;
      expect(startsOf(text)).toEqual([start]);
      expect([valuesOf(text, 'ExecStop'), valuesOf(text, 'PIDFile')]).toEqual([[], []]);
      expect([valuesOf(text, 'User'), valuesOf(text, 'Type').at(-1)]).toEqual([
        valuesOf(own, 'User'),
        'notify',
      ]);
    });
  });
});
