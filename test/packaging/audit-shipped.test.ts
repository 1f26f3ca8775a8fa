import { expect, test } from '@jest/globals';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { runCommand } from '../support/agent-process.ts';

const script = join(__dirname, '../../scripts/audit-shipped.ts');
const manifest = { name: 'project', devDependencies: { shipped: '2.0.0', tool: '1.0.0' } };
const files = {
  'package.json': manifest,
  'package-lock.json': {
    lockfileVersion: 3,
    packages: {
      '': manifest,
      'node_modules/shipped': { version: '2.0.0', dev: true },
      'node_modules/tool': { version: '1.0.0', dev: true, dependencies: { shipped: '1.0.0' } },
      'node_modules/tool/node_modules/shipped': { version: '1.0.0', dev: true },
    },
  },
  'dist/sbom.cdx.json': { components: [{ name: 'shipped', version: '2.0.0' }] },
};
const advisory = (range: string): object => [
  { id: 1, title: 'A flaw', url: 'https://advisory.example', severity: 'low', vulnerable_versions: range },
];

test.each([
  ['fails for a shipped package', 200, { shipped: advisory('2.0.0') }, 1, /shipped@2.0.0: A flaw/],
  [
    'passes for a tool, and a version that only a tool uses',
    200,
    { tool: advisory('*'), shipped: advisory('<2') },
    0,
    /No shipped/,
  ],
  ['is skipped without an audit endpoint', 405, {}, 3, /^$/],
  ['fails if the registry is broken', 500, {}, 1, /npm audit failed/],
])(
  'the audit %s',
  async (_, status, advisories, code, text) => {
    const directory = mkdtempSync(join(tmpdir(), 'grapevine-audit-'));
    const registry = createServer(({ method, url = '' }, response) => {
      if (method === 'POST') response.writeHead(status).end(JSON.stringify(advisories));
      else
        response.end(
          JSON.stringify({
            name: url.slice(1),
            versions: { '1.0.0': { version: '1.0.0' }, '2.0.0': { version: '2.0.0' } },
          }),
        );
    }).listen(0, '127.0.0.1');
    try {
      await once(registry, 'listening');
      mkdirSync(join(directory, 'dist'));
      for (const [name, value] of Object.entries(files))
        writeFileSync(join(directory, name), JSON.stringify(value));
      const ran = await runCommand('env', [
        '-i',
        '-C',
        directory,
        `PATH=${process.env['PATH']}`,
        `HOME=${directory}`,
        `npm_config_registry=http://127.0.0.1:${(registry.address() as AddressInfo).port}`,
        'npm_config_noproxy=127.0.0.1',
        process.execPath,
        script,
      ]);
      expect([ran.code, ran.stdout + ran.stderr]).toEqual([code, expect.stringMatching(text)]);
    } finally {
      registry.close();
      rmSync(directory, { recursive: true });
    }
  },
  60_000,
);
