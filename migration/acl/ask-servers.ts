import { z } from 'zod';
import type { SourceAnswer } from '../consul/proxy/source-proxy.ts';
import { encodeKeyPath } from '../../compat/wire/key-path.ts';
import type { Consul, ConsulQuestion } from '../consul/consul.ts';

// Reads whose outcome Consul's servers decide, whichever agent takes them. An agent's headers, its /v1/agent/self and its
// /v1/internal/acl/authorize follow that agent's own configuration, which on a client agent need not be the servers'.

/** The secret of the anonymous token. A request without a token would get the agent's default token instead. */
export const anonymousSecret = 'anonymous';

/** A name that no rule is written for, so that only rules for the empty prefix and the default policy apply to it. */
export const unnamed = 'grapevine-probe-7f3a91c2';

/** Consul's limit for the operations of a transaction, and for questions to its authorizer. */
const batchMax = 64;

export interface KeyQuestion {
  readonly name: string;
  readonly access: 'read' | 'write';
}

const txnErrors = z.object({ Errors: z.array(z.object({ OpIndex: z.number(), What: z.string() })) });

/**
 * Whether a token may read or write these keys. The transaction only reads: `check-index` takes the permission to read,
 * `check-not-exists` the one to write, and Consul lists every operation that it refuses.
 */
export async function keyVerdicts(
  consul: Pick<Consul, 'ask'>,
  token: string,
  questions: readonly KeyQuestion[],
): Promise<readonly boolean[]> {
  const verdicts: boolean[] = [];
  for (const batch of batchesOf(questions)) {
    const operations = batch.map(({ name, access }) => ({
      KV: { Verb: access === 'read' ? 'check-index' : 'check-not-exists', Key: name },
    }));
    const body = JSON.stringify(operations);
    const answer = await answerOf(consul, { method: 'PUT', path: '/v1/txn', token, body }, [200, 409]);
    const errors = answer.status === 409 ? txnErrors.parse(JSON.parse(answer.body.toString())).Errors : [];
    const denied = new Set(
      errors.filter(({ What }) => /permission denied/i.test(What)).map(({ OpIndex }) => OpIndex),
    );
    verdicts.push(...batch.map((_, i) => !denied.has(i)));
  }
  return verdicts;
}

/** Whether Consul serves a GET of this path, rather than responding 403. */
export async function isServed(consul: Pick<Consul, 'ask'>, token: string, path: string): Promise<boolean> {
  return (await answerOf(consul, { method: 'GET', path, token }, [200, 403, 404])).status !== 403;
}

/** Only servers with `enable_key_list_policy` refuse a list. Others leave out what the token may not read. */
export function mayList(consul: Pick<Consul, 'ask'>, token: string, prefix: string): Promise<boolean> {
  return isServed(consul, token, `/v1/kv/${encodeKeyPath(prefix)}?keys&separator=/`);
}

/** The names in key rules that a request can carry, and a key below each. Current versions refuse a leading slash. */
export function keysToAsk(names: ReadonlySet<string>): readonly string[] {
  const all = new Set([unnamed, ...[...names].flatMap((name) => [`${name}${unnamed}`, name])]);
  return [...all].filter((name) => name !== '' && !name.startsWith('/'));
}

/** Rejects without a response, and with one of another status than `expected`. */
export async function answerOf(
  consul: Pick<Consul, 'ask'>,
  question: ConsulQuestion,
  expected: readonly number[],
): Promise<SourceAnswer> {
  const answer = await consul.ask(question);
  if (answer.kind !== 'answer') throw new Error(answer.why);
  if (expected.includes(answer.status)) return answer;
  const [path] = question.path.split('?');
  throw new Error(
    `Consul responds to ${path} with ${answer.status}: ${answer.body.toString().slice(0, 200)}`,
  );
}

export function batchesOf<T>(all: readonly T[]): readonly (readonly T[])[] {
  return Array.from({ length: Math.ceil(all.length / batchMax) }, (_, i) =>
    all.slice(i * batchMax, (i + 1) * batchMax),
  );
}
