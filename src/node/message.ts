import { groupMessage, type GroupMessage } from '../group/messages.ts';
import { replicationMessage, type ReplicationMessage } from '../replication/messages.ts';
import { swimMessage, type SwimMessage } from '../swim/messages.ts';
import { fromBytes, list, MalformedError, toBytes, uint, type Schema } from '../wire/schema.ts';
import { rpcMessage, type RpcMessage } from './requests/rpc-messages.ts';

/** Every message between gateways. */
export type Message = Content & {
  /** The sender's removals (see `LogRemoval`). They are encoded after the content. */
  readonly removals?: readonly number[];
};

/** By the part that handles it. */
type Content =
  | { readonly family: 'swim'; readonly body: SwimMessage }
  | { readonly family: 'replication'; readonly body: ReplicationMessage }
  | { readonly family: 'rpc'; readonly body: RpcMessage }
  | { readonly family: 'group'; readonly body: GroupMessage };

// Kinds are numbered by family: 1 to 31 are membership's, 32 to 63 replication's, 64 to 95 calls between gateways,
// and 96 to 127 those of groups.
const firstOfReplication = 32;
const firstOfRpc = 64;
const firstOfGroups = 96;

/** @throws MalformedError when the bytes are not a message that this version knows */
export function decodeMessage(raw: Uint8Array): Message {
  return fromBytes(anyMessage, raw, 'message');
}

export function encodeMessage(message: Message): Uint8Array {
  return toBytes(anyMessage, message);
}

const removals = list(uint(), 2);

const anyMessage: Schema<Message> = {
  pack: (message) => {
    const packed = content.pack(message) as readonly unknown[];
    return message.removals === undefined ? packed : [...packed, removals.pack(message.removals)];
  },
  unpack: (raw, at) => {
    const message = content.unpack(raw, at);
    const told = (raw as readonly unknown[])[2];
    return told === undefined ? message : { ...message, removals: removals.unpack(told, `${at}.removals`) };
  },
};

const content: Schema<Content> = {
  pack: (message) => {
    switch (message.family) {
      case 'swim':
        return swimMessage.pack(message.body);
      case 'replication':
        return replicationMessage.pack(message.body);
      case 'rpc':
        return rpcMessage.pack(message.body);
      case 'group':
        return groupMessage.pack(message.body);
    }
  },
  unpack: (raw, at) => {
    const number: unknown = Array.isArray(raw) ? raw[0] : undefined;
    if (typeof number !== 'number') throw new MalformedError(`${at}: not a message`);
    if (number < firstOfReplication) return { family: 'swim', body: swimMessage.unpack(raw, at) };
    if (number < firstOfRpc) return { family: 'replication', body: replicationMessage.unpack(raw, at) };
    if (number < firstOfGroups) return { family: 'rpc', body: rpcMessage.unpack(raw, at) };
    return { family: 'group', body: groupMessage.unpack(raw, at) };
  },
};
