import { decode } from '@msgpack/msgpack';
import type { GroupMessage } from '../../src/group/messages.ts';
import type { Message } from '../../src/node/message.ts';
import type { RpcMessage } from '../../src/node/requests/rpc-messages.ts';
import type { ReplicationMessage } from '../../src/replication/messages.ts';
import type { MemberUpdate, SwimMessage } from '../../src/swim/messages.ts';
import type { Names } from './names.ts';

/** A message in a few words. Ids of requests, hashes and coordinates are left out. */
export function messageText(names: Names, message: Message): string {
  const details = detailsOf(names, message);
  return details === '' ? message.body.kind : `${message.body.kind} ${details}`;
}

function detailsOf(names: Names, message: Message): string {
  switch (message.family) {
    case 'swim':
      return ofMembership(names, message.body);
    case 'replication':
      return ofReplication(names, message.body);
    case 'group':
      return ofGroup(names, message.body);
    case 'rpc':
      return ofRpc(names, message.body);
  }
}

function ofMembership(names: Names, message: SwimMessage): string {
  switch (message.kind) {
    case 'ping':
    case 'ack':
    case 'gossip':
    case 'members':
      return updatesText(names, message.updates);
    case 'summary':
      return updatesText(names, message.entries);
    case 'ping-req':
      return names.of(message.target);
    case 'push-pull':
    case 'push-pull-reply':
      return `members: ${message.members}`;
    case 'want':
      return message.ids.map((id) => names.of(id)).join(' ');
    case 'refusal':
      return message.text;
    case 'nack':
      return '';
  }
}

/** `g3 alive 2`: the state and the incarnation of a member. */
function updatesText(
  names: Names,
  updates: readonly Pick<MemberUpdate, 'id' | 'state' | 'incarnation'>[],
): string {
  return updates.map(({ id, state, incarnation }) => `${names.of(id)} ${state} ${incarnation}`).join(', ');
}

function ofReplication(names: Names, message: ReplicationMessage): string {
  if (message.kind === 'dots') {
    const entries = message.dots.map(({ seq, records }) => {
      const registers = records.map((record) => names.register(record)).join(', ');
      return `${names.dot(message.origin, seq)} ${registers === '' ? 'superseded' : registers}`;
    });
    return entries.join('; ');
  }
  if (message.kind === 'log-ask') return `I have ${names.dot(message.origin, message.head)}`;
  if (message.kind === 'log-tell') return `I know of ${names.dot(message.origin, message.head)}`;
  return message.kind === 'want' ? names.dots(message.origin, message.ranges) : '';
}

function ofGroup(names: Names, message: GroupMessage): string {
  const ballot = `in ballot ${message.ballot}:`;
  switch (message.kind) {
    case 'offer': {
      const { slot, chosen } = message;
      const records = slot?.entries.flat().map((record) => names.register(record));
      const parts = [
        chosen > 0 && `slot ${chosen} is chosen`,
        slot && `slot ${slot.number} [${records?.join(', ')}]`,
      ];
      return `${ballot} ${parts.filter(Boolean).join(', take ') || 'nothing'}`;
    }
    case 'held':
      return `${ballot} slot ${message.taken}`;
    case 'candidacy':
      return `${ballot} ${message.isTrial ? 'on trial, ' : ''}with slot ${message.slot.number} of ballot ${message.slot.ballot}`;
    case 'vote':
      return `${ballot} yes${message.isTrial ? ', on trial' : ''}`;
    default:
      return ballot.slice(0, -1);
  }
}

function ofRpc(names: Names, message: RpcMessage): string {
  switch (message.kind) {
    case 'forward': {
      const { command } = message;
      return command.kind === 'kv-put'
        ? `put ${command.key}=${new TextDecoder().decode(command.value)}`
        : command.kind;
    }
    case 'forward-reply':
      return `done, see ${names.position(message.position)}`;
    case 'confirm':
      return message.zones.map((zone) => `"${zone}"`).join(' ');
    case 'confirm-reply':
      return `see ${names.position(message.position)}`;
    case 'call':
      return callText(names, decode(message.body) as Call);
    case 'forward-cancel':
    case 'stamps-ask':
    case 'stamps-tell':
      return '';
    case 'call-reply':
      return message.error ?? callReplyText(names, decode(message.body));
  }
}

/** What the migration of one gateway asks of that of another. */
interface Call {
  readonly topic: string;
  readonly body: {
    readonly prefix?: string;
    readonly forMs?: number;
    readonly heads?: readonly Position[];
  };
}

interface Position {
  readonly origin: string;
  readonly seq: number;
}

function callText(names: Names, { topic, body }: Call): string {
  const { prefix, forMs, heads } = body;
  return [
    topic,
    ...(prefix === undefined ? [] : [prefix]),
    ...(forMs === undefined ? [] : [`for ${forMs} ms`]),
    ...(heads ?? []).map((head) => names.position(head)),
  ].join(' ');
}

function callReplyText(names: Names, answer: unknown): string {
  const { open, head } = answer as { readonly open?: number; readonly head?: Position };
  if (open === undefined || head === undefined) return 'done';
  return `${open} writes open, log at ${names.position(head)}`;
}
