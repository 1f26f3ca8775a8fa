import type { Command } from '../../../src/state/command.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { Fleet } from './fleet.ts';
import type { SimGateway } from './gateway.ts';

/** A batch is full at 1 MiB. Its last command may add as much again, and one more value. */
export const offerBytesMax = 2.5 * 1024 * 1024;

const id = '1a26e000-0000-4000-8000-000000000000';
const [lockCount, valueBytes] = [7, 400_000];

/** Creates a session, gives it locks whose values together exceed `offerBytesMax`, and destroys it. */
export function runLargeSession({ clients }: Fleet, gateway: SimGateway): void {
  const terms = { lockDelayNs: 0, behavior: 'release', ttl: '', nodeChecks: [], serviceChecks: [] } as const;
  const [value, mode] = [new Uint8Array(valueBytes), { kind: 'acquire', session: id } as const];
  const commands: Command[] = [
    { kind: 'session-create', session: { id, name: '', node: gateway.name, ...terms } },
  ];
  for (let i = 0; i < lockCount; i++)
    commands.push({ kind: 'kv-put', key: `large/${i}`, flags: 0n, value, mode });
  commands.push({ kind: 'session-destroy', id });
  const next = (): void => {
    const command = commands.shift();
    if (command !== undefined) clients.command(gateway, command, next);
  };
  next();
}

/** Names a lock that the large session still has after its end. */
export function unreleasedLock({ excuses }: Fleet, { store }: SimGateway): string | undefined {
  if (store.get(Kind.session, id)?.value || excuses.covers('large/')) return undefined;
  const [key] = store.keysByIndex(Kind.kv, id);
  return key === undefined ? undefined : `${key} is locked by a session that has ended`;
}
