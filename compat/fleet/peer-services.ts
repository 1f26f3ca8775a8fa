import * as z from 'zod/mini';
import type { Effect } from '../../src/node/machine-port.ts';
import type { CallResult } from '../../src/node/requests/calls.ts';
import type { LogPosition } from '../../src/node/requests/rpc-messages.ts';
import type { HostKeys } from '../light/host-keys.ts';
import type { UserEvent } from '../events/user-event.ts';
import type { KeyringAnswer, KeyringOperation } from './fleet-port.ts';
import { decode } from '../../src/kernel/codec.ts';

// Calls between gateways that do not concern replicated state: changes of keyrings, user events, renewals of
// sessions, forwarded requests, and messages of a migration. Rare and small bodies are JSON.

type Called = Omit<Extract<Effect, { readonly kind: 'called' }>, 'kind' | 'id' | 'to'>;

/** The keyring of this gateway, as `Keyring` implements it. */
export interface KeyringKeys {
  list(): readonly string[];
  install(key: string): { readonly ok: true } | { readonly ok: false; readonly error: string };
  use(key: string): { readonly ok: true } | { readonly ok: false; readonly error: string };
  remove(key: string): { readonly ok: true } | { readonly ok: false; readonly error: string };
}

export interface PeerServicesOptions {
  readonly nodeName: string;
  /** Undefined if gossip is not encrypted. */
  readonly keyring: KeyringKeys | undefined;
  /** Undefined without a listener for hosts. */
  readonly hostKeys?: () => Pick<HostKeys, 'offered' | 'remove'> | undefined;
  readonly onEvent: (event: UserEvent) => void;
  /** Returns false if no session of this id expires at this gateway. */
  readonly renewSession: (id: string) => boolean | Promise<boolean>;
  /** Responds to a request that another datacenter forwarded. */
  readonly http?: (body: Uint8Array) => Promise<Uint8Array>;
  /** Responds to the migration part of another gateway, whose node id is `from`. */
  readonly migration?: (body: Uint8Array, from: string) => Promise<Uint8Array>;
  /** Responds to a follower in another datacenter, or a gateway of this one that needs a copy to catch up. */
  readonly share?: (body: Uint8Array, pool: Called['pool']) => Promise<Uint8Array>;
  /** Reports recent requests, or purges the history of keys. */
  readonly incident?: (body: Uint8Array) => Promise<Uint8Array> | undefined;
  /** Takes a part of a snapshot that is to be restored. */
  readonly restore?: (body: Uint8Array) => Promise<Uint8Array> | undefined;
  /** Whether this server gets the data of a zone that another one has taken over, or the logs of one that leaves. */
  readonly receivesZone?: (grant: GrantName) => Promise<boolean>;
  /** As `OnlyCopy.hasLogs`. */
  readonly hasLogs?: (logs: SeenLogs) => Promise<boolean>;
  /** Responds to a gateway that is not in the WAN pool. */
  readonly wanRelay?: (body: Uint8Array) => Promise<Uint8Array> | undefined;
  /** As `Revocations.serve`. */
  readonly revocations?: (body: Uint8Array, from: string) => Promise<Uint8Array> | undefined;
  /** As `GossipFleet.untilHas`. */
  readonly untilHas?: (position: LogPosition, from: string) => Promise<boolean> | undefined;
  /** Responds to a server that asks for a key to the secrets of access control lists. */
  readonly sealingKey?: (body: Uint8Array, from: string) => Promise<Uint8Array> | undefined;
}

const text = (lengthMax: number) => z.string().check(z.maxLength(lengthMax));

const keyOrder = z.discriminatedUnion('kind', [
  z.object({ kind: z.literal('list'), localOnly: z.boolean() }),
  z.object({ kind: z.enum(['install', 'use', 'remove']), key: text(256) }),
]);

const eventForm = z.object({
  id: text(64),
  name: text(1024),
  payload: text(4096),
  nodeFilter: text(1024),
  serviceFilter: text(1024),
  tagFilter: text(1024),
  version: z.number(),
  lTime: z.int().check(z.nonnegative()),
  isFromConsul: z.optional(z.boolean()),
});

const grantForm = z.object({
  prefix: z.string(),
  term: z.number(),
  /** From a gateway that is about to leave. The question is then about these entries, and not about the zone. */
  logs: z.optional(
    z.array(z.object({ origin: text(64), seen: z.array(z.object({ from: z.int(), to: z.int() })) })),
  ),
});
export type GrantName = Readonly<z.infer<typeof grantForm>>;
export type SeenLogs = NonNullable<GrantName['logs']>;

const positionForm = z.object({ origin: text(64), seq: z.int() });

const hasLogsForm = z.object({ hasLogs: z.boolean() });

/** The calls of a migration that other datacenters may make. */
const wanCallForm = z.object({ topic: z.string().check(z.startsWith('wan-')) });

const sessionForm = z.object({ id: text(64) });
const renewedForm = z.object({ renewed: z.boolean() });

const keyringForm = z.union([
  z.object({
    node: text(256),
    ok: z.literal(true),
    keys: z.array(text(256)).check(z.maxLength(64)),
    primary: text(256),
    hostKeys: z.optional(z.array(text(64))),
    keptHostKeys: z.optional(z.array(text(64))),
  }),
  z.object({ node: text(256), ok: z.literal(false), error: text(1024) }),
]);

/** Responds to the calls of other gateways. Never throws: errors are part of the response. */
export class PeerServices {
  readonly #options: PeerServicesOptions;

  constructor(options: PeerServicesOptions) {
    this.#options = options;
  }

  async answer(called: Called): Promise<CallResult> {
    try {
      return { ok: true, body: await this.#serve(called) };
    } catch (error) {
      return { ok: false, error: error instanceof Error ? error.message.slice(0, 1000) : 'failed' };
    }
  }

  /** Runs an operation on this gateway's own keyring. */
  runOwnKeyring(order: KeyringOperation): KeyringAnswer {
    const { keyring, nodeName: node } = this.#options;
    if (keyring === undefined) {
      return { node, ok: false, error: 'keyring is not enabled' };
    }
    if (order.kind !== 'list') {
      const outcome = keyring[order.kind](order.key);
      if (!outcome.ok) return { node, ok: false, error: outcome.error };
    }
    const ofHosts = this.#options.hostKeys?.();
    if (order.kind === 'remove') ofHosts?.remove(order.key);
    const keys = keyring.list();
    return { node, ok: true, keys, primary: keys[0] ?? '', ...ofHosts?.offered() };
  }

  async #serve({ service, body, pool, from }: Called): Promise<Uint8Array> {
    switch (service) {
      case 'keyring':
        return pack(this.runOwnKeyring(keyOrder.parse(unpack(body))));
      case 'event': {
        const event = eventForm.parse(unpack(body));
        this.#options.onEvent({ ...event, payload: Buffer.from(event.payload, 'base64') });
        return pack({});
      }
      case 'session':
        return pack({ renewed: await this.#options.renewSession(sessionForm.parse(unpack(body)).id) });
      case 'http': {
        const { http } = this.#options;
        if (http === undefined) throw new Error('this gateway does not serve requests of other datacenters');
        return http(body);
      }
      case 'share':
        return this.#options.share?.(body, pool) ?? Promise.reject(new Error('it shares nothing'));
      case 'restore':
        return (
          (pool === 'lan' ? this.#options.restore?.(body) : undefined) ??
          Promise.reject(new Error('it takes no archive now'))
        );
      case 'incident':
        return (
          (pool === 'lan' ? this.#options.incident?.(body) : undefined) ??
          Promise.reject(new Error('it is starting'))
        );
      case 'revocations':
        return (
          (pool === 'lan' ? this.#options.revocations?.(body, from) : undefined) ??
          Promise.reject(new Error('it is starting'))
        );
      case 'log-position': {
        const position = positionForm.parse(unpack(body)) as LogPosition;
        if (pool === 'lan' && (await this.#options.untilHas?.(position, from))) return pack({});
        throw new Error('it lacks entries of the log');
      }
      case 'zone': {
        const grant = pool === 'lan' ? grantForm.parse(unpack(body)) : undefined;
        if (grant?.logs !== undefined)
          return pack({ hasLogs: (await this.#options.hasLogs?.(grant.logs)) === true });
        if (grant !== undefined && (await this.#options.receivesZone?.(grant))) return pack({});
        throw new Error('it lacks data of the zone');
      }
      case 'wan-relay': {
        const reply = pool === 'lan' ? this.#options.wanRelay?.(body) : undefined;
        return reply ?? Promise.reject(new Error('it is not in the WAN pool'));
      }
      case 'sealing-key': {
        const key = pool === 'lan' ? this.#options.sealingKey?.(body, from) : undefined;
        if (key === undefined) throw new Error('it hands out no keys');
        return key;
      }
      case 'migration': {
        const { migration } = this.#options;
        if (migration === undefined) throw new Error('it does not serve migrations yet');
        if (pool !== 'lan' && !wanCallForm.safeParse(decode(body)).success)
          throw new Error('a migration is a matter of one datacenter');
        return migration(body, from);
      }
    }
  }
}

export function packEvent(event: UserEvent): Uint8Array {
  return pack({ ...event, payload: Buffer.from(event.payload).toString('base64') });
}

export function packKeyringOperation(order: KeyringOperation): Uint8Array {
  return pack(order);
}

export function packGrant({ prefix, term, logs }: GrantName): Uint8Array {
  return pack({ prefix, term, logs });
}

export function packPosition({ origin, seq }: LogPosition): Uint8Array {
  return pack({ origin, seq });
}

export function packRenewal(id: string): Uint8Array {
  return pack({ id });
}

/** @throws when the response is malformed */
export function unpackKeyring(body: Uint8Array): KeyringAnswer {
  return keyringForm.parse(unpack(body));
}

/** @throws when the response is malformed */
export function unpackRenewal(body: Uint8Array): boolean {
  return renewedForm.parse(unpack(body)).renewed;
}

/**  @throws when the response is malformed */
export function unpackHasLogs(body: Uint8Array): boolean {
  return hasLogsForm.parse(unpack(body)).hasLogs;
}

function pack(value: object): Uint8Array {
  return Buffer.from(JSON.stringify(value));
}

function unpack(body: Uint8Array): unknown {
  return JSON.parse(Buffer.from(body).toString('utf8'));
}
