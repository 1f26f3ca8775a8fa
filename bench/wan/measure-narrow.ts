import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Fleet, prefixOf, type Setup } from './fleet.ts';
import type { Region } from './network.ts';
import { printHead, printRatio, printUntil } from './table.ts';

const valueBytes = 250_000;
const waitMsMax = 120_000;

/** Narrows all links, imports keys in A, and prints how they and an urgent entry reach C. The links stay narrow. */
export async function measureNarrowLink(
  { network, clients }: Setup,
  fleet: Fleet,
  mbit: number,
): Promise<void> {
  const ask = async (region: Region, path: string, body?: string): Promise<string> => {
    const request = { server: fleet.server(region), path, ...(body !== undefined && { body }) };
    const answer = await clients[region].order('ask', request);
    if (answer.status !== 200) throw new Error(`${path} in ${region}: ${answer.status} ${answer.body}`);
    return answer.body;
  };
  const until = async (
    sinceMs: number,
    isSo: () => Promise<boolean>,
  ): Promise<{ ms: number | undefined }> => {
    for (; performance.now() - sinceMs < waitMsMax; await sleep(50))
      if (await isSo()) return { ms: performance.now() - sinceMs };
    return { ms: undefined };
  };

  // So much that the link needs ten seconds for it.
  const linkSeconds = 10;
  const count = Math.ceil((linkSeconds * mbit * 125_000) / valueBytes);
  const prefix = `${prefixOf('A')}import/`;
  await network.narrow(mbit);
  const bytesBefore = await network.bytesInto('C');
  const startMs = performance.now();
  for (let n = 0; n < count; n++)
    await ask('A', `/v1/kv/${prefix}${n}`, randomBytes(valueBytes / 2).toString('hex'));
  const { ID } = JSON.parse(await ask('A', '/v1/session/create', '{}')) as { ID: string };
  const session = await until(performance.now(), async () =>
    (await ask('C', '/v1/session/list?stale')).includes(ID),
  );
  const complete = await until(
    startMs,
    async () => (await clients.C.order('count', { server: fleet.server('C'), prefix })) === count,
  );
  // Repetitions may still be on their way.
  await sleep(5000);
  const bytes = await network.bytesInto('C');

  printHead(`An import of ${(count * valueBytes) / 1e6} MB in A, over links of ${mbit} Mbit/s`, [fleet.name]);
  printUntil('C has all of it after', [complete], 2 * linkSeconds + 15);
  printUntil('C has a session that A made right after it, after', [session], 5);
  if (bytes !== undefined && bytesBefore !== undefined)
    printRatio(
      'bytes into C, for each byte of the import',
      (bytes - bytesBefore) / (count * valueBytes),
      1.6,
    );
}
