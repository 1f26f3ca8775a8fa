import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { commandsOf, inShell } from '../support/manual.ts';

/** The block of shell commands in a page that has this text, for the second gateway of the first steps. */
function block(page: string, text: string): string {
  return commandsOf(page, text).replaceAll('127.0.0.1', '127.0.0.3');
}

// As the page says, this needs the many loopback addresses of Linux.
test('the commands of the manual work in a shell, on the fleet of the first steps', async () => {
  const cwd = mkdtempSync(join(tmpdir(), 'grapevine-test-walk-'));
  const script = `trap 'kill %1 %2; wait' EXIT
    ${block('zones', '-bootstrap')}
    for _ in $(seq 60); do curl -sf -X PUT http://127.0.0.3:8500/v1/kv/ready && break; sleep 1; done
    ${block('zones', 'us/greeting')}
    ${block('consistency', 'cas=0')}
    ${block('security', 'keyring install')}
    curl -s -X PUT 'http://127.0.0.3:8500/v1/kv/app/[0-1000]' > /dev/null
    ${block('limits', 'limit=1000')}
    ${block('backup-and-restore', 'snapshot save')}
    ${block('backup-and-restore', 'snapshot restore')}`;
  const stdout = await inShell(script, { cwd }).finally(() => rmSync(cwd, { recursive: true }));
  expect(stdout).toMatch(/^hello$.*Nothing needs attention.*truefalse.*rel="next".*Restored/ms);
});
