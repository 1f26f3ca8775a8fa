import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { runCommand } from '../support/agent-process.ts';
import { gatewayCommand, startGateway } from '../support/gateway-process.ts';
import { consulBinary, describeRealConsul, startRealConsul } from '../support/real-consul.ts';
import { until } from '../support/until.ts';

const directory = mkdtempSync(join(tmpdir(), 'grapevine-test-path-'));
afterAll(() => rmSync(directory, { recursive: true }));

// A file that is not executable gives the search the same error as a directory that the user may not read, also for root.
describeRealConsul('a program whose search on the PATH is denied', () => {
  test.each([
    ['Consul', startRealConsul, () => [consulBinary()]],
    ['Grapevine', startGateway, gatewayCommand],
  ])('is "not found" for a script check and for `lock` of %s', async (_, start, command) => {
    writeFileSync(join(directory, 'plain-file'), '');
    const env = { PATH: `${directory}:${process.env['PATH']}` };
    const checks = [{ name: 'script', args: ['plain-file'], interval: '1s' }];
    const agent = await start({ env, config: { enable_local_script_checks: true, checks } });
    try {
      const output = async (): Promise<string> => (await fetch(`${agent.url}/v1/agent/checks`)).text();
      await until(async () => /"Output": ?"[^"]/.test(await output()));
      expect(await output()).toContain('executable file not found in $PATH');
      const [program = '', ...first] = command();
      const lock = ['lock', `-http-addr=${agent.url}`, '-shell=false', 'a', 'plain-file'];
      const { stderr } = await runCommand(program, [...first, ...lock], { env });
      expect(stderr).toContain('exec: "plain-file": executable file not found in $PATH');
    } finally {
      await agent.stop();
    }
  });
});
