import { existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '../../support/until.ts';
import { describe } from './script-watch.ts';
import { put, send, type Site } from './site.ts';

/** What a script check and a handler see, how much output is kept, and which descendants a timeout kills. */
export async function observeChildren(site: Site, n: number): Promise<object> {
  const file = (name: string): string => join(site.directory, name);
  const textOf = (name: string): string => (existsSync(file(name)) ? readFileSync(file(name), 'utf8') : '');
  await put(`${site.url}/v1/kv/script`, n);
  await until(() => textOf('handler').includes(`"Value":"${btoa(String(n))}"`));
  for (const name of ['member', 'outsider']) rmSync(file(name), { force: true });
  const once = (name: string, how: string): string =>
    `[ -e ${file(name)} ] || { ${how} sleep 20 >/dev/null 2>&1 & echo $! >${file(name)}; }`;
  const seen = {
    handler: textOf('handler').split('\n'),
    check: await outputOf(site, describe),
    flood: await outputOf(site, 'yes | head -c 1000000 >/dev/stderr'),
    timeout: await outputOf(
      site,
      `${once('member', '')}; ${once('outsider', 'setsid')}; echo slow; sleep 20`,
      '2s',
    ),
  };
  const isRunning = (name: string): boolean => {
    const status = `/proc/${textOf(name).trim()}/status`;
    return existsSync(status) && !readFileSync(status, 'utf8').includes('zombie');
  };
  return { ...seen, outlastTimeout: ['member', 'outsider'].filter(isRunning).join() };
}

async function outputOf(site: Site, script: string, Timeout = '1m'): Promise<readonly string[]> {
  const check = { Name: 'script', Args: ['sh', '-c', script], Interval: '1s', Timeout, Status: 'passing' };
  await put(`${site.url}/v1/agent/check/register`, check);
  let output = '';
  await until(async () => {
    const [, checks] = await send('GET', `${site.url}/v1/agent/checks`);
    output = (checks as Record<string, { Output: string }>)['script']?.Output ?? '';
    return output !== '';
  });
  await put(`${site.url}/v1/agent/check/deregister/script`);
  return output.replaceAll(/(y\n)+/g, ({ length }) => `${length} bytes\n`).split('\n');
}
