import { expect, test } from '@jest/globals';
import { runCommand } from '../../support/agent-process.ts';
import { gatewayCommand, startGateway } from '../../support/gateway-process.ts';
import { describeRealConsul, startRealConsul } from '../../support/real-consul.ts';

describeRealConsul('a prefix without a rule of its own', () => {
  test('passes the gates of replication with the rule around it, in each phase', async () => {
    const consul = await startRealConsul();
    const gateway = await startGateway({ config: { migration: { source: [consul.url] } } });
    const run = async (...args: readonly string[]): Promise<void> => {
      const [program, ...first] = gatewayCommand();
      const env = { CONSUL_HTTP_ADDR: gateway.url };
      const { stdout, stderr } = await runCommand(program, [...first, 'migrate', 'run', ...args], { env });
      expect(stdout + stderr).toContain('Done.');
    };
    try {
      await run('-to=mirror', 'a/');
      await run('-to=dual', 'a/b/');
      await run('-to=shadow', 'a/b/c/');
      await run('-to=local-reads', 'a/b/c/d/');
    } finally {
      await gateway.stop();
      await consul.stop();
    }
  });
});
