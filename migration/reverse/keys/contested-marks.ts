import { createHash } from 'node:crypto';
import { z } from 'zod';
import type { SourceAsker } from '../../consul/proxy/source-proxy.ts';
import { sharedReader } from '../../consul/read/shared-reader.ts';
import { gatewayKeys } from '../../consul/rules/gateway-keys.ts';
import type { ContestedKey } from './copy-back-store.ts';

// A gateway keeps its contested keys in local registers. The leader of a group also marks them at Consul. Otherwise its
// successor would take what Consul has for its predecessor's copies, and overwrite it.

const marks = `${gatewayKeys}contested/`;

const markSchema = z.object({
  key: z.string(),
  why: z.enum(['changed', 'created', 'deleted']),
  index: z.number(),
  atMs: z.number(),
});

/** Without `contested` it removes the mark. @throws Error when Consul does not take it */
export async function writeMark(
  source: SourceAsker,
  token: string,
  key: string,
  contested?: ContestedKey,
): Promise<void> {
  const path = `/v1/kv/${marks}${createHash('sha256').update(key).digest('hex')}`;
  const answer = await source.ask(
    contested === undefined
      ? { method: 'DELETE', path, token }
      : { method: 'PUT', path, token, body: JSON.stringify(contested) },
  );
  if (answer.kind !== 'answer') throw new Error(answer.why);
  if (answer.status !== 200) throw new Error(`Consul responded ${answer.status} to a write under ${marks}`);
}

/** @throws Error when Consul cannot be asked */
export async function readMarks(source: SourceAsker, token: string): Promise<readonly ContestedKey[]> {
  const answer = await sharedReader(source, token).list(marks);
  if (answer.kind !== 'list') throw new Error(`too many keys are contested to read ${marks} at Consul`);
  return answer.entries.map(({ value }) => markSchema.parse(JSON.parse(Buffer.from(value).toString())));
}
