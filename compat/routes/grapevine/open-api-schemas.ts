/** A JSON Schema. */
export type Schema = Readonly<Record<string, unknown>>;

const text: Schema = { type: 'string' };
const number: Schema = { type: 'integer' };
const texts: Schema = { type: ['array', 'null'], items: text };
const textMap: Schema = { type: ['object', 'null'], additionalProperties: text };

const record = (properties: Readonly<Record<string, Schema>>, optional: readonly string[] = []): Schema => ({
  type: 'object',
  properties,
  required: Object.keys(properties).filter((name) => !optional.includes(name)),
});
const listOf = (items: Schema): Schema => ({ type: 'array', items });
const ref = (name: string): Schema => ({ $ref: `#/components/schemas/${name}` });

const indexes = { CreateIndex: number, ModifyIndex: number };

/** What the responses are made of. Later versions may add fields. */
export const components: Readonly<Record<string, Schema>> = {
  KVPair: record(
    {
      Key: text,
      Flags: { ...number, description: 'A uint64: some clients use all of its bits.' },
      Value: { type: ['string', 'null'], description: 'In base64.' },
      LockIndex: number,
      Session: { ...text, description: 'The session that holds the lock. Absent: nobody does.' },
      ...indexes,
    },
    ['Session'],
  ),
  Node: record({
    ID: text,
    Node: text,
    Address: text,
    Datacenter: text,
    TaggedAddresses: textMap,
    Meta: textMap,
    ...indexes,
  }),
  CatalogService: record({
    ID: text,
    Node: text,
    Address: text,
    Datacenter: text,
    TaggedAddresses: textMap,
    NodeMeta: textMap,
    ServiceID: text,
    ServiceName: text,
    ServiceTags: texts,
    ServiceAddress: text,
    ServicePort: number,
    ServiceMeta: textMap,
    ...indexes,
  }),
  Check: record({
    Node: text,
    CheckID: text,
    Name: text,
    Status: { ...text, enum: ['passing', 'warning', 'critical'] },
    Notes: text,
    Output: text,
    ServiceID: text,
    ServiceName: text,
    ServiceTags: texts,
  }),
  AgentService: record({
    ID: text,
    Service: text,
    Tags: texts,
    Meta: textMap,
    Port: number,
    Address: text,
  }),
  ServiceEntry: record({ Node: ref('Node'), Service: ref('AgentService'), Checks: listOf(ref('Check')) }),
  Session: record({
    ID: text,
    Name: text,
    Node: text,
    LockDelay: { ...number, description: 'In nanoseconds.' },
    Behavior: { ...text, enum: ['release', 'delete'] },
    TTL: text,
    ...indexes,
  }),
  Member: record({
    Name: text,
    Addr: text,
    Port: number,
    Tags: textMap,
    Status: { ...number, description: '1 alive, 2 leaving, 3 left, 4 failed.' },
  }),
};

/** What a GET returns, by the path of its route. */
export const answers: Readonly<Record<string, Schema>> = {
  '/v1/kv/': {
    anyOf: [listOf(ref('KVPair')), listOf(text)],
    description: 'Entries; with `?keys` their keys.',
  },
  '/v1/catalog/datacenters': listOf(text),
  '/v1/catalog/nodes': listOf(ref('Node')),
  '/v1/catalog/services': { type: 'object', additionalProperties: listOf(text) },
  '/v1/catalog/service/': listOf(ref('CatalogService')),
  '/v1/health/node/': listOf(ref('Check')),
  '/v1/health/checks/': listOf(ref('Check')),
  '/v1/health/state/': listOf(ref('Check')),
  '/v1/health/service/': listOf(ref('ServiceEntry')),
  '/v1/session/list': listOf(ref('Session')),
  '/v1/session/info/': listOf(ref('Session')),
  '/v1/session/node/': listOf(ref('Session')),
  '/v1/agent/members': listOf(ref('Member')),
  '/v1/agent/services': { type: 'object', additionalProperties: ref('AgentService') },
  '/v1/agent/checks': { type: 'object', additionalProperties: ref('Check') },
  '/v1/status/leader': text,
  '/v1/status/peers': listOf(text),
  '/v1/event/list': listOf({
    type: 'object',
    properties: { ID: text, Name: text },
    required: ['ID', 'Name'],
  }),
};
