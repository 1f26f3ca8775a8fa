import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { must } from '../../src/kernel/assert.ts';
import { projectRoot, runCommand } from '../support/agent-process.ts';
import { gatewayCommand } from '../support/gateway-process.ts';

/** The block of shell commands in a page that has this text, for the second gateway of the first steps. */
function block(page: string, text: string): string {
  const blocks = readFileSync(join(projectRoot(), `docs/${page}.md`), 'utf8').matchAll(
    /^```sh\n(.*?)^```/gms,
  );
  const found = [...blocks].map(([, commands = '']) => commands).find((commands) => commands.includes(text));
  return must(found, `${page} has ${text}`)
    .replaceAll('127.0.0.1', '127.0.0.3')
    .replaceAll('/var/backups/', '');
}

// As the page says, this needs the many loopback addresses of Linux.
test('the commands of the manual work in a shell, on the fleet of the first steps', async () => {
  const cwd = mkdtempSync(join(tmpdir(), 'grapevine-test-walk-'));
  const program = gatewayCommand()
    .map((word) => `'${word}'`)
    .join(' ');
  writeFileSync(join(cwd, 'grapevine'), `#!/bin/sh\nexec ${program} "$@"\n`, { mode: 0o755 });
  const script = `set -e; PATH="$PWD:$PATH"; trap 'kill %1 %2; wait' EXIT
    ${block('getting-started', '-bootstrap')}
    for _ in $(seq 60); do curl -sf -X PUT http://127.0.0.3:8500/v1/kv/ready && break; sleep 1; done
    ${block('getting-started', 'zone delegate')}
    ${block('consistency', 'cas=0')}
    ${block('security', 'keyring install')}
    curl -s -X PUT 'http://127.0.0.3:8500/v1/kv/app/[0-1000]' > /dev/null
    ${block('limits', 'limit=1000')}
    grapevine zone delegate '' gw-us
    ${block('operations', 'snapshot restore')}`;
  const { code, stdout, stderr } = await runCommand('bash', ['-c', script], { cwd });
  rmSync(cwd, { recursive: true });
  expect({ code, said: code === 0 ? '' : stdout + stderr }).toEqual({ code: 0, said: '' });
  expect(stdout).toMatch(/^hello$.*Nothing needs attention.*truefalse.*rel="next".*Restored/ms);
});
