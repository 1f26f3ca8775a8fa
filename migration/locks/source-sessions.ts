import { z } from 'zod';
import { err, ok, type Result } from '../../src/kernel/result.ts';
import type { SessionValue } from '../../src/state/values.ts';
import { canonicalSessionId, sessionIdProblem } from '../../src/state/sessions/id.ts';
import { decodeInSlices } from '../consul/read/decode-in-slices.ts';
import type { Consul } from '../consul/consul.ts';
import { checksOfSession, sessionChecksForm, type SessionChecks } from '../consul/rules/session-checks.ts';

/** A session as Consul 1.8 and later show it. */
const sessionForm = z.object({
  ID: z.string().refine((id) => sessionIdProblem(id) === undefined, 'not the id of a session'),
  Name: z
    .string()
    .max(64 * 1024)
    .default(''),
  Node: z
    .string()
    .max(64 * 1024)
    .default(''),
  LockDelay: z.number().nonnegative().default(0),
  Behavior: z.enum(['release', 'delete']).default('release'),
  TTL: z.string().max(64).default(''),
  ...sessionChecksForm.shape,
});

const listForm = z.array(sessionForm);

export interface SourceSession extends SessionChecks {
  readonly id: string;
  readonly name: string;
  readonly node: string;
  /** Nanoseconds. */
  readonly lockDelayNs: number;
  readonly behavior: SessionValue['behavior'];
  readonly ttl: string;
}

export type SessionList =
  | { readonly kind: 'sessions'; readonly sessions: readonly SourceSession[]; readonly index: number }
  /** The response does not prove that other sessions are gone. */
  | { readonly kind: 'untrusted'; readonly why: string; readonly isDenied: boolean };

/** A blocking query that times out sends the whole list, so that of a long list waits longer. Many proxies cut it at a minute. */
const [shortWaitMs, longWaitMs, longList] = [20_000, 45_000, 500];

/** Reads and writes sessions of Consul with this gateway's token. */
export class SourceSessions {
  readonly #consul: Consul;
  /** How many sessions the last list had. */
  listed = 0;

  constructor(consul: Consul) {
    this.#consul = consul;
  }

  /** All sessions. With an index above 0 it waits for a change, but not for ever. */
  async list(index: number, signal?: AbortSignal): Promise<SessionList> {
    const waitMs = this.listed > longList ? longWaitMs : shortWaitMs;
    const blocks = index > 0 ? `&index=${index}&wait=${waitMs / 1000}s` : '';
    const list = await this.#read(
      `/v1/session/list?consistent${blocks}`,
      index > 0 ? waitMs : undefined,
      signal,
    );
    if (list.kind === 'sessions') this.listed = list.sessions.length;
    return list;
  }

  /** One session, or none. */
  info(id: string): Promise<SessionList> {
    return this.#read(`/v1/session/info/${id}?consistent`);
  }

  /** Resolves to the new session's id. Undefined: Consul refuses. `node`: left out, that of the agent that is asked. */
  async create(name: string, node?: string): Promise<string | undefined> {
    const body = JSON.stringify({ Name: name, Node: node, LockDelay: '0s', Checks: [], NodeChecks: [] });
    const answer = await this.#consul.ask({ method: 'PUT', path: '/v1/session/create', body });
    return answer.kind === 'answer' && answer.status === 200 ? createdId(answer.body) : undefined;
  }

  async destroy(id: string): Promise<boolean> {
    const answer = await this.#consul.ask({ method: 'PUT', path: `/v1/session/destroy/${id}` });
    return answer.kind === 'answer' && answer.status === 200;
  }

  async #read(path: string, blocksMs?: number, signal?: AbortSignal): Promise<SessionList> {
    const answer = await this.#consul.ask({
      method: 'GET',
      path,
      ...(blocksMs === undefined ? {} : { blocksMs }),
      ...(signal === undefined ? {} : { signal }),
    });
    if (answer.kind !== 'answer') return untrusted(`no answer (${answer.why})`);
    if (answer.status !== 200) return untrusted(`status ${answer.status}`, answer.status === 403);
    const index = Number(answer.header('x-consul-index') ?? Number.NaN);
    if (!(index > 0)) return untrusted('an answer without an index');
    if (answer.header('x-consul-knownleader') === 'false') return untrusted('no leader is known');
    if (answer.header('x-consul-results-filtered-by-acls') === 'true') {
      return untrusted(
        'the token may not see all sessions: give it session_prefix "" { policy = "read" }',
        true,
      );
    }
    const sessions = await decodeInSlices(answer.body, decodeSessions);
    return sessions.ok ? { kind: 'sessions', sessions: sessions.value, index } : untrusted(sessions.error);
  }
}

/** The id in Consul's response to the creation of a session. */
export function createdId(body: unknown): string | undefined {
  if (!(body instanceof Uint8Array)) return undefined;
  const parsed = sessionForm.safeParse(jsonOf(Buffer.from(body).toString()));
  return parsed.success ? canonicalSessionId(parsed.data.ID) : undefined;
}

function decodeSessions(text: string): Result<readonly SourceSession[], string> {
  const parsed = listForm.safeParse(jsonOf(text));
  if (!parsed.success) return err('an answer that is no list of sessions');
  return ok(
    parsed.data.map(({ ID, Name, Node, LockDelay, Behavior, TTL, ...checks }) => ({
      node: Node,
      id: canonicalSessionId(ID),
      name: Name,
      lockDelayNs: LockDelay,
      behavior: Behavior,
      ttl: TTL,
      ...checksOfSession(checks),
    })),
  );
}

function untrusted(why: string, isDenied = false): SessionList {
  return { kind: 'untrusted', why, isDenied };
}

function jsonOf(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}
