import * as z from 'zod/mini';
import type { Caller } from '../../acl/access-control.ts';
import type { Replies } from '../all-gateways.ts';
import type { UsersBody } from '../bodies.ts';
import { hostName, isNodeName } from '../client-host.ts';
import { isOwnMachine } from '../../wire/own-machine.ts';
import type { ClientCounts } from './client-counts.ts';
import type { Used } from './used.ts';

// Who uses a token, or the keys below a prefix. The UI asks that before it deletes one.

export const usersForm = z.object({
  clients: z.array(z.object({ host: z.string(), token: z.string(), idleMinutes: z.number() })),
  /** The settings of the gateway that hold the token, such as `acl.tokens.dns`. */
  settings: z.array(z.string()),
});
export type Users = z.infer<typeof usersForm>;

const clientsMax = 1000;

/** One row for each host and token, the most recent first. */
function latest(all: Users['clients']): Users['clients'] {
  const byClient = Map.groupBy(
    all.toSorted((a, b) => a.idleMinutes - b.idleMinutes),
    ({ host, token }) => `${token} ${host}`,
  );
  return [...byClient.values()].flatMap((rows) => rows.slice(0, 1)).slice(0, clientsMax);
}

/** The clients that one gateway has counted. */
export function clientsUsing(counts: ClientCounts, { of, name }: Used): Users['clients'] {
  return latest(
    counts
      .lastSeen()
      .filter(({ token, prefix }) => (of === 'token' ? token === name : prefix?.startsWith(name) === true))
      .map(({ host, token, idleMinutes }) => ({ host, token, idleMinutes })),
  );
}

/** Adds up what all gateways know. As in `top`, the name of a node needs `node:read`. */
export function sumUsers(
  { replies, missed }: Replies<Users>,
  { permissions }: Caller,
): Omit<UsersBody, 'Name'> {
  const shown = (host: string): string =>
    !isNodeName(host) || permissions.allows('node', host, 'read') ? host : '<hidden>';
  const clients = [...replies].flatMap(([gateway, users]) =>
    users.clients.map((each) => ({
      ...each,
      host: isOwnMachine(each.host) ? gateway : shown(hostName(each.host)),
    })),
  );
  return {
    Clients: latest(clients).map(({ host, token, idleMinutes }) => ({
      Host: host,
      Token: token,
      IdleMinutes: idleMinutes,
    })),
    Settings: [...replies]
      .flatMap(([Gateway, { settings }]) => settings.map((Key) => ({ Gateway, Key })))
      .toSorted((a, b) => a.Gateway.localeCompare(b.Gateway)),
    Notes: missed.map((gateway) => `The clients of ${gateway} are missing.`),
  };
}
