import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { adoptedDatacenter } from '../../daemon/gateway/adopt-datacenter.ts';
import { loadAgentConfig } from '../../compat/config/load-config.ts';
import { noOptions, type LoadOptions } from '../../compat/config/load-options.ts';
import { databaseFile } from '../../src/io/host/data-dir.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../support/real-consul.ts';

jest.setTimeout(60_000);

describeRealConsul('a gateway beside a Consul whose datacenter is prod', () => {
  const place = mkdtempSync(join(tmpdir(), 'grapevine-test-datacenter-'));
  let consul: RealConsul;
  beforeAll(async () => {
    consul = await startRealConsul({ config: { datacenter: 'prod' } });
  });
  afterAll(async () => {
    await consul.stop();
    rmSync(place, { recursive: true });
  });

  const newDirectory = (): string => mkdtempSync(join(place, 'data-'));
  /** The datacenter that a start takes, followed by its warnings. */
  async function started(
    dataDir: string,
    source: readonly string[],
    more: Partial<LoadOptions> = {},
  ): Promise<string> {
    const flags = {
      data_dir: dataDir,
      bind_addr: '127.0.0.1',
      migration: { source: [...source] },
      ...more.flags,
    };
    const loaded = await loadAgentConfig({ ...noOptions, ...more, flags });
    if (!loaded.ok) throw new Error(JSON.stringify(loaded.error));
    const warnings: string[] = [];
    const adopted = await adoptedDatacenter(loaded.value, (text) => warnings.push(text));
    writeFileSync(join(dataDir, databaseFile), '');
    return [adopted ?? loaded.value.datacenter, ...warnings].join(' ');
  }

  test('takes that name if it is new and names none, and keeps it without Consul', async () => {
    const dataDir = newDirectory();
    expect(await started(dataDir, [`unix://${place}/none`, consul.url])).toBe('prod');
    expect(await started(dataDir, [])).toBe('prod');
  });

  test.each([{ flags: { datacenter: 'dc1' } }, { hcl: ['datacenter = "dc1"'] }])(
    'keeps a name given as %j',
    async (given) => {
      expect(await started(newDirectory(), [consul.url], given)).toBe('dc1');
    },
  );

  test('keeps the name of a data directory that it has', async () => {
    const dataDir = newDirectory();
    expect(await started(dataDir, [])).toBe('dc1');
    expect(await started(dataDir, [consul.url])).toBe('dc1');
  });

  test('starts with a warning if Consul does not respond', async () => {
    expect(await started(newDirectory(), [`unix://${place}/none`])).toMatch(
      /^dc1 .*could not be learned.*-datacenter/,
    );
  });
});
