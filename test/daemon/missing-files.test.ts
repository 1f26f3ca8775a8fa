import { expect, test } from '@jest/globals';
import { runCommand } from '../support/agent-process.ts';
import { gatewayCommand } from '../support/gateway-process.ts';

const file = '/nowhere/missing';

test.each([
  `report diff ${file} ${file}`,
  `report show ${file}`,
  `assess -http-addr=127.0.0.1:1 -token-file=${file}`,
  `try -from=https://127.0.0.1:1 -ca-file=${file}`,
  `migrate copy -from=127.0.0.1:1 -to=127.0.0.1:2 -from-token-file=${file}`,
  `snapshot inspect ${file}`,
  `status -http-addr=127.0.0.1:1 -token-file=${file}`,
  `validate ${file}`,
])('"%s" names the missing file in words', async (line) => {
  const [program, ...first] = gatewayCommand();
  const { code, stdout, stderr } = await runCommand(program, [...first, ...line.split(' ')]);
  expect(code).not.toBe(0);
  expect(stdout + stderr).toContain(`${file}: no such file or directory`);
  expect(stdout + stderr).not.toContain('ENOENT');
});
