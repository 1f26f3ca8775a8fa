import { createHash } from 'node:crypto';
import { z } from 'zod';
import type { ContestedKey } from './reverse-store.ts';
import { gatewayKey } from '../../consul/rules/gateway-keys.ts';
import { Consul } from '../../consul/consul.ts';

// A gateway keeps its contested keys in local registers, and also marks them at Consul. Otherwise the next owner or
// leader would mistake Consul's values for its predecessor's writes, and overwrite them.

const marks = gatewayKey.contested('');

const markSchema = z.object({
  key: z.string(),
  why: z.enum(['changed', 'created', 'deleted']),
  index: z.number(),
  atMs: z.number(),
});

/** Without `contested` it removes the mark. @throws Error when Consul does not take it */
export async function writeMark(consul: Consul, key: string, contested?: ContestedKey): Promise<void> {
  const path = `/v1/kv/${marks}${createHash('sha256').update(key).digest('hex')}`;
  const answer = await consul.ask(
    contested === undefined
      ? { method: 'DELETE', path }
      : { method: 'PUT', path, body: JSON.stringify(contested) },
  );
  if (answer.kind !== 'answer') throw new Error(answer.why);
  if (answer.status !== 200) throw new Error(`Consul responded ${answer.status} to a write under ${marks}`);
}

/** @throws Error when Consul cannot be asked */
export async function readMarks(consul: Consul): Promise<readonly ContestedKey[]> {
  const answer = await consul.reader.list(marks);
  if (answer.kind !== 'list') throw new Error(`too many keys are contested to read ${marks} at Consul`);
  return answer.entries.map(({ value }) => markSchema.parse(JSON.parse(Buffer.from(value).toString())));
}
