/**
 * A deliberate difference between a gateway and the recorded Consul. The steps of scenarios refer to the entries by
 * id, and docs/compatibility.md shows them. The tests fail for a difference without an entry, for an entry without a
 * step, and for an entry whose difference no longer occurs.
 */
export interface KnownDifference {
  /** The part of the API: the heading in the documentation. */
  readonly area: string;
  /** The request, or the part of an answer, that differs. */
  readonly subject: string;
  /** What Consul does. */
  readonly consul: string;
  /** What a gateway does. */
  readonly gateway: string;
  readonly why: string;
  /** The comparison itself allows the difference (everywhere.ts), because it occurs in many answers. No step refers to it. */
  readonly everywhere?: true;
}

export const knownDifferences = {
  'kv-chunked-limit': {
    area: 'KV',
    subject: 'A value of more than 512 KiB that is sent in chunks, without Content-Length',
    consul: 'It is stored.',
    gateway: 'It is refused with 413.',
    why: 'Consul refuses it since 1.21.6 (CVE-2025-11374).',
  },
  'acl-links': {
    area: 'Access control',
    subject: 'The index of a token or role after one of its policies was renamed or deleted',
    consul: 'It stays, although the answer changes.',
    gateway: 'It rises.',
    why: 'A client that waits then sees the change.',
  },
  'console-nodes': {
    area: 'Catalog',
    subject: "Nodes as Consul's console reads them, under `/v1/internal/ui`",
    consul: 'A node has neither `Datacenter` nor indexes. An answer of 404 has no index.',
    gateway:
      'A node has the same fields as under `/v1/catalog/nodes`. An answer of 404 has an index, and can be waited on.',
    why: 'The pages of a gateway use them.',
  },
  'usage-kinds': {
    area: 'Agent',
    subject: 'The kinds of mesh services in `/v1/operator/usage`',
    consul: 'It lacks `inference-gateway`.',
    gateway: 'It has that kind.',
    why: "Version 1.35.0 of Consul's Go client expects it.",
  },
  'index-from-elsewhere': {
    area: 'Blocking queries',
    subject: 'An index that is higher than any that was shown',
    consul: 'The query waits for its whole time.',
    gateway:
      'A single gateway answers at once with the current index, one of several after at most 5 seconds.',
    why: "A client that comes from another gateway brings that gateway's index, and would otherwise miss changes.",
  },
  'decode-error-words': {
    area: 'Errors',
    subject: 'A JSON body with a value of a wrong type',
    consul: "The error names Go's type after `Request decode failed: `.",
    gateway: 'The status and the first words are the same, the type may be named differently.',
    why: "These texts come from Go's decoder and change with Go's version.",
    everywhere: true,
  },
  'same-prepared-query': {
    area: 'Prepared queries',
    subject: 'An update that changes nothing',
    consul: 'The ModifyIndex rises, and blocking queries are answered.',
    gateway: 'The index stays.',
    why: 'So it is with keys, in Consul too.',
  },
  'prepared-query-connect': {
    area: 'Prepared queries',
    subject: '`Connect` in a query, and `?connect` when it is executed',
    consul: 'It finds instances of the service mesh.',
    gateway: 'It is refused with the reason.',
    why: 'There is no service mesh, so it would never find anything.',
  },
  'keys-are-utf8': {
    area: 'KV',
    subject: 'A key that is not valid UTF-8',
    consul: 'It is allowed.',
    gateway: 'It is refused.',
    why: 'JSON cannot represent such a key: a list would show another key, which cannot be read or deleted.',
  },
  'bad-escapes': {
    area: 'Transport',
    subject: 'A path with an invalid escape',
    consul: 'The answer is `400 Bad Request` without a length.',
    gateway: 'The answer is a 400 that names the mistake.',
    why: 'The reason helps to find the mistake.',
  },
  'monitor-type': {
    area: 'Agent',
    subject: 'The Content-Type of `/v1/agent/monitor`',
    consul: 'There is none.',
    gateway: 'It is `text/plain`.',
    why: 'The stream is text.',
  },
  refused: {
    area: 'Refusals',
    subject: 'Parts that a gateway does not have: the service mesh, Raft, and what is not built yet',
    consul: 'They work.',
    gateway: 'They answer an error with the reason in one line.',
    why: 'An answer that looks like success would mislead clients.',
  },
  'large-bodies': {
    area: 'Transport',
    subject: 'Request bodies, other than keys and transactions',
    consul: 'They have no limit.',
    gateway: 'More than 16 MiB are refused with 413.',
    why: 'A body is held in memory until it is decoded. Without a limit any client could fill the memory.',
  },
  'chunked-bodies': {
    area: 'Transport',
    subject: 'The body of a session or an event that is sent in chunks, without Content-Length',
    consul: 'It is silently ignored.',
    gateway: 'It is read.',
    why: 'Without its TTL a session would never end.',
  },
  'cached-is-current': {
    area: 'Consistency modes',
    subject: '`?cached` and the header X-Cache',
    consul: 'The answer can come from a cache that is out of date. X-Cache tells whether it did.',
    gateway:
      'The answer is as current as with `?stale`, also from a copy of another datacenter. A light agent without a gateway returns its last answer. X-Cache tells whether it was already in memory, for whichever read.',
    why: 'All reads share their results, so there is no second, older copy.',
  },
  'content-length': {
    area: 'Transport',
    subject: 'Answers of more than 2 KiB',
    consul: 'They are sent in chunks.',
    gateway: 'They are sent with their Content-Length.',
    why: 'The length is known.',
    everywhere: true,
  },
  'precise-indexes': {
    area: 'Blocking queries',
    subject: 'The X-Consul-Index of many catalog, health and session reads',
    consul: 'It is that of the newest change in a whole table.',
    gateway: 'It is that of the newest change to the result of the read.',
    why: 'A change elsewhere then answers no query whose result stays the same.',
    everywhere: true,
  },
  'index-of-no-service': {
    area: 'Blocking queries',
    subject: 'The index of a service without instances',
    consul: 'It is that of the last time when any service lost its last instance.',
    gateway:
      'It is that of the newest change to any service when the answer was made, so it may differ between tokens.',
    why: 'A read that finds nothing has the index of its table.',
  },
  'index-of-nothing': {
    area: 'Blocking queries',
    subject: 'The index of a missing node',
    consul: 'It is 1, or that of the last deletion of a node.',
    gateway: 'It is an index with which a client can wait.',
    why: 'A client that waits with the index 1 polls in a loop.',
    everywhere: true,
  },
  'kv-limit': {
    area: 'KV',
    subject: 'The parameter `limit` of a list of keys',
    consul: 'It is ignored.',
    gateway: 'The list ends after that many keys.',
    why: 'Large trees can then be read in pages.',
  },
  'redirect-status': {
    area: 'Transport',
    subject: 'The status of a redirect to a clean path',
    consul:
      'It is 301, or 307 if Consul was built with a recent Go. Escapes in the Location are escaped once more.',
    gateway: 'It is 301, and the Location keeps its escapes.',
    why: 'The status depends on the compiler and not on Consul. An escape that is escaped again names another key.',
    everywhere: true,
  },
  'front-page': {
    area: 'Transport',
    subject: 'The page at `/` without a UI',
    consul: 'It is `Consul Agent`, followed by how to enable the UI.',
    gateway: 'It is `Consul Agent`.',
    why: 'Only people read the hint.',
  },
  'apply-failed': {
    area: 'Errors',
    subject: 'The text of a write that the state refuses',
    consul: 'It begins with `raft apply failed: ` or `apply failed: `.',
    gateway: 'It is the same without these words.',
    why: 'There is no Raft. Clients look for the words that follow.',
    everywhere: true,
  },
  'error-words': {
    area: 'Errors',
    subject: 'Some texts of errors, such as for a check of an unknown service or an invalid binding rule',
    consul: 'They repeat the words of each layer that the error has passed.',
    gateway: 'The status is the same, and the text says the same in other words.',
    why: 'Clients do not read these texts.',
  },
  'error-headers': {
    area: 'Errors',
    subject: 'The `X-Consul-` headers of a read that fails',
    consul:
      'They are missing from errors of `/v1/health/service/`, and sent with many refusals of an unknown token.',
    gateway: 'It is the other way round.',
    why: 'Clients do not read the headers of an error.',
    everywhere: true,
  },
  'refused-read-txn': {
    area: 'Transactions',
    subject: '`KnownLeader` and `Index` of a read-only transaction that is invalid or denied',
    consul: 'They are `false` and 0.',
    gateway: 'They are as in any other answer.',
    why: 'The leader is known. Consul returns before it sets these fields.',
    everywhere: true,
  },
  'txn-check-type': {
    area: 'Transactions',
    subject: 'The `Type` of a check that is written with a `Definition`',
    consul: 'It stays empty.',
    gateway: 'It follows from the definition.',
    why: 'So it does in a catalog registration.',
  },
  'empty-tags': {
    area: 'Catalog',
    subject: 'A service or check without tags in the result of a prepared query or a transaction',
    consul: 'Its tags are `null` or `[]`, depending on how it was registered.',
    gateway: 'They are always `null`.',
    why: 'Clients of Consul must handle both.',
    everywhere: true,
  },
  'check-of-renamed': {
    area: 'Catalog',
    subject: 'The checks of an instance that is registered again with other values, but without them',
    consul: 'They keep the old name and tags of the service.',
    gateway: "They get the new name. Checks of the gateway's own agent also get the new tags.",
    why: 'Checks are found by the name of their service.',
  },
  peers: {
    area: 'Refusals',
    subject: '`?peer=`, a sameness group, or a peer as a failover target',
    consul: 'A read of an unknown peer finds nothing, and a query may name one.',
    gateway: 'They are refused with the reason.',
    why: 'There is no cluster peering. An empty answer would look like a service without instances.',
  },
  'no-intentions': {
    area: 'Refusals',
    subject: '`GET /v1/connect/intentions`',
    consul: 'It is an error while Connect is disabled.',
    gateway: 'It is an empty list.',
    why: 'So it is in older versions of Consul, and there are none.',
  },
  streaming: {
    area: 'Blocking queries',
    subject: 'A blocking or cached read of `/v1/health/service/`',
    consul:
      'The header `X-Consul-Query-Backend` is `streaming`, and `X-Consul-Knownleader` is always `false`.',
    gateway: 'They are `blocking-query` and the real state.',
    why: 'All reads of a gateway work alike.',
    everywhere: true,
  },
  'checks-wake': {
    area: 'Blocking queries',
    subject: 'A query for checks, when their service is registered again with other values',
    consul: 'It goes on waiting.',
    gateway: 'It is answered.',
    why: 'So it is in older versions of Consul. Clients such as fabio wait for checks alone, and then read the services.',
  },
  'member-tags': {
    area: 'Agent',
    subject: 'The tags of a member',
    consul: 'There is `ft_si`, and `role` tells servers from clients.',
    gateway:
      'There is no `ft_si`, and `build` ends in `grapevine`. Every gateway has the role of a server; with ACLs `acl_server` says whether it has `server = true`.',
    why: 'The tag `ft_si` announces a feature of the mesh. Only servers can read the secrets of tokens.',
    everywhere: true,
  },
  'acl-template-texts': {
    area: 'Access control',
    subject: 'The descriptions, schemas and rules of templated policies, and the id of a preview',
    consul: 'It has its own texts.',
    gateway: 'They mean the same, in other words and another layout.',
    why: 'Only people read them.',
    everywhere: true,
  },
  'acl-filtered-header': {
    area: 'Access control',
    subject: 'The header `X-Consul-Results-Filtered-By-ACLs`',
    consul:
      'It is missing from some filtered reads of `/v1/health/service/` and `/v1/internal/ui/node/`, and sent for the token `anonymous`.',
    gateway: 'It is sent with every filtered answer to a client that is not anonymous.',
    why: 'It is only a hint for people.',
    everywhere: true,
  },
  'legacy-acl': {
    area: 'Access control',
    subject: 'The endpoints of the first ACL system, such as `/v1/acl/list`',
    consul: 'They were removed in 1.11.',
    gateway: 'They work as in Consul 1.8.7.',
    why: 'Clients that are moved from an old Consul use them.',
  },
  'dns-empty-names': {
    area: 'DNS',
    subject: 'A name that has no records but names below it, such as `service.consul` or `10.in-addr.arpa`',
    consul: 'It is NXDOMAIN.',
    gateway:
      'It is NOERROR without answers. Parts of the name of a prepared query that has dots stay NXDOMAIN.',
    why: 'NXDOMAIN says that nothing is below a name (RFC 8020), which stops resolvers that ask label by label (RFC 9156).',
  },
  'dns-alt-soa': {
    area: 'DNS',
    subject: 'The SOA record for `alt_domain` itself, or for a name that spells it with capitals',
    consul: 'It is that of the main domain.',
    gateway: 'It is that of `alt_domain`.',
    why: 'A resolver discards a record from outside the zone that it asked for.',
  },
} as const satisfies Record<string, KnownDifference>;

export type KnownDifferenceId = keyof typeof knownDifferences;
