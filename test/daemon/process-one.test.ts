import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { runCommand } from '../support/agent-process.ts';
import { gatewayCommand } from '../support/gateway-process.ts';

let dir: string;
beforeAll(() => {
  dir = mkdtempSync(join(tmpdir(), 'grapevine-test-container-'));
});
afterAll(() => rmSync(dir, { recursive: true, force: true }));

/** Starts the gateway as process 1, and counts dead processes while its script checks run. */
const container = `
ip link set lo up
(
  until curl -sf http://127.0.0.1:8500/v1/agent/self >/dev/null; do sleep 0.1; done
  # Each run leaves a process that has left its group, and dies later.
  for i in 1 2 3 4; do
    curl -s -X PUT http://127.0.0.1:8500/v1/agent/check/register \\
      -d '{"Name": "c'$i'", "Args": ["sh", "-c", "setsid sleep 0.3 & sleep 60"], "Interval": "1s", "Timeout": "200ms"}'
  done
  dead() { cat /proc/[0-9]*/stat 2>/dev/null | sed 's/.*) //' | grep -c '^Z'; }
  until [ "$(dead)" -ge 8 ]; do sleep 0.1; done
  echo many
  for i in 1 2 3 4; do curl -s -X PUT http://127.0.0.1:8500/v1/agent/check/deregister/c$i; done
  until [ "$(dead)" -eq 0 ]; do sleep 0.1; done
  echo none
  kill -TERM 1
) >&2 &
exec "$@"`;

test('as process 1 of a container, the gateway collects the processes that script checks leave behind', async () => {
  const agent = [...gatewayCommand(), 'agent', '-dev', '-enable-script-checks'];
  const place = ['--map-root-user', '--net', '--pid', '--fork', '--kill-child', '--mount-proc'];
  const { code, stderr } = await runCommand('unshare', [...place, 'sh', '-c', container, 'sh', ...agent]);
  expect(stderr.trim().split('\n').slice(-2)).toEqual(['many', 'none']);
  expect(code).toBe(0);
});
