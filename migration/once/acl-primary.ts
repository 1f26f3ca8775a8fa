import { z } from 'zod';
import { renderJson } from '../../compat/wire/go-json.ts';
import type { Requester } from '../consul/http/connection.ts';
import { answerBytesMax, answerTo } from './acl-lists.ts';

// A secondary datacenter of Consul replicates the ACLs of its primary. Its gateways then follow those of the primary's gateways.

export interface Following {
  readonly gateway: Requester;
  /** Name of the primary datacenter. */
  readonly primary: string;
  readonly sleep: (ms: number) => Promise<void>;
  readonly say: (line: string) => void;
}

const path = '/v1/grapevine/sharing';
const pollMs = 250;
/** How long the command waits for the primary's import, and for a copy that has a problem. */
const waitMsMax = 30_000;

const sharingForm = z.object({
  HasACLs: z.boolean().default(false),
  Copies: z
    .array(
      z.object({
        Of: z.string(),
        AgeMs: z.number().nullable(),
        Problem: z.string(),
        Skipped: z.number(),
        SkippedExample: z.string(),
      }),
    )
    .default([]),
});

/** Resolves once the primary's gateways have imported their ACLs. Changes nothing. */
export async function untilPrimaryMigrated({ gateway, primary, sleep, say }: Following): Promise<void> {
  const question = {
    method: 'GET',
    path: `${path}?dc=${encodeURIComponent(primary)}`,
    bytesMax: answerBytesMax,
  } as const;
  for (let waitedMs = 0; ; waitedMs += pollMs) {
    const { status, text } = await answerTo(gateway, question);
    if (status === 200 && sharingForm.parse(JSON.parse(text)).HasACLs) return;
    const first = `Consul replicates these ACLs from datacenter ${primary}, whose gateways must import them first`;
    if (status !== 200) {
      throw new Error(`${first}. Asked with this token, they respond ${status} ${text.slice(0, 200)}`);
    }
    if (waitedMs >= waitMsMax) throw new Error(`${first}: run "grapevine migrate finish" there`);
    if (waitedMs === 0) say(`Waiting for "grapevine migrate finish" in datacenter ${primary}`);
    await sleep(pollMs);
  }
}

/** Resolves once the gateways have a complete copy of the primary's ACLs. It has no effect until the import ends. */
export async function followPrimary({ gateway, primary, sleep, say }: Following): Promise<void> {
  const ask = async (method: 'GET' | 'PUT', to: string, body?: object): Promise<string> => {
    const request = { method, path: to, bytesMax: answerBytesMax, ...(body && { body: renderJson(body) }) };
    const { status, text } = await answerTo(gateway, request);
    if (status !== 200)
      throw new Error(`cannot follow the ACLs of datacenter ${primary}: ${status} ${text.slice(0, 500)}`);
    return text;
  };
  await ask('PUT', `${path}/share?dc=${encodeURIComponent(primary)}`, { ACL: true });
  // These gateways have no ACLs in force, so only an interrupted import can have left something to prune.
  await ask('PUT', `${path}/follow`, { Home: primary, ACL: true, Prune: true });
  say(`Copying the ACLs of datacenter ${primary}`);
  for (let stuckMs = 0; ; await sleep(pollMs)) {
    const copy = sharingForm.parse(JSON.parse(await ask('GET', path))).Copies.find(({ Of }) => Of === 'acl');
    if (copy?.Problem === '' && copy.AgeMs !== null) {
      if (copy.Skipped > 0)
        say(`Warning: the copy lacks ${copy.Skipped} invalid entries, such as ${copy.SkippedExample}`);
      return;
    }
    stuckMs = copy?.Problem === '' ? 0 : stuckMs + pollMs;
    if (stuckMs >= waitMsMax)
      throw new Error(
        `cannot copy the ACLs of datacenter ${primary}: ${copy?.Problem ?? 'somebody stopped it'}`,
      );
  }
}
