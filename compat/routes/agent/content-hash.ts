import type { ServiceValue } from '../../../src/state/values.ts';

// `ContentHash` of an agent's service. Consul hashes the fields of its Go structure one by one, with FNV-1. The same is done
// here, so a service without tagged addresses, named ports and mesh fields has the hash that its Go client's tests expect.

function ofBytes(bytes: Uint8Array): bigint {
  let hash = 0xcbf29ce484222325n;
  for (const byte of bytes) hash = BigInt.asUintN(64, hash * 0x100000001b3n) ^ BigInt(byte);
  return hash;
}

function ofNumbers(...numbers: readonly (bigint | number)[]): bigint {
  const bytes = new DataView(new ArrayBuffer(8 * numbers.length));
  for (const [i, number] of numbers.entries()) bytes.setBigUint64(8 * i, BigInt(number), true);
  return ofBytes(new Uint8Array(bytes.buffer));
}

const ofText = (text: string): bigint => ofBytes(new TextEncoder().encode(text));

function ofMap<T>(map: Readonly<Record<string, T>> | null, ofValue: (value: T) => bigint): bigint {
  let hash = 0n;
  for (const [name, value] of Object.entries(map ?? {})) hash ^= ofNumbers(ofText(name), ofValue(value));
  return hash;
}

function ofStruct(type: string, fields: Readonly<Record<string, bigint>>): bigint {
  return ofText(type) ^ ofMap(fields, (hash) => hash);
}

/** A hash of all that a service has, in hex digits, for blocking queries by hash. */
export function contentHashOf(service: ServiceValue): string {
  const [zero, empty] = [ofNumbers(0), ofText('')];
  const { passing, warning } = service.weights;
  return ofStruct('AgentService', {
    ID: ofText(service.id),
    Service: ofText(service.service),
    Tags: service.tags.reduce((hash, tag) => ofNumbers(hash, ofText(tag)), 0n),
    Meta: ofMap(service.meta, ofText),
    Port: ofNumbers(service.port),
    Address: ofText(service.address),
    TaggedAddresses: ofMap(service.taggedAddresses, ({ address, port }) => ofText(`${address} ${port}`)),
    Weights: ofStruct('AgentWeights', { Passing: ofNumbers(passing), Warning: ofNumbers(warning) }),
    EnableTagOverride: ofBytes(Uint8Array.of(Number(service.enableTagOverride))),
    // `extra` has the kind and all other fields, which therefore count as empty.
    Kind: ofText(service.extra),
    Ports: 0n,
    SocketPath: empty,
    Proxy: zero,
    Connect: zero,
    AI: zero,
    PeerName: empty,
    ContentHash: empty,
    CreateIndex: zero,
    ModifyIndex: zero,
  })
    .toString(16)
    .padStart(16, '0');
}
