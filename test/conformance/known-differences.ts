/**
 * A deliberate difference between a gateway and a real Consul 1.8.7. The steps of scenarios refer to the entries by
 * id, and docs/compatibility.md shows them. The tests fail for a difference without an entry, for an entry without a
 * step, and for an entry whose difference no longer occurs.
 */
export interface KnownDifference {
  /** The part of the API: the heading in the documentation. */
  readonly area: string;
  /** The request, or the part of an answer, that differs. */
  readonly subject: string;
  /** What Consul 1.8.7 does. */
  readonly consul: string;
  /** What a gateway does. */
  readonly gateway: string;
  readonly why: string;
  /** The comparison itself allows the difference, because it occurs in many answers. No step refers to it. */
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
  'missing-key-watch': {
    area: 'KV',
    subject: 'A blocking query for a missing key',
    consul: 'Any write to the KV store answers it.',
    gateway: 'It waits until the key is written.',
    why: 'Newer versions of Consul also go on waiting. An answer to every write would cost each client a needless request.',
  },
  'acl-denied': {
    area: 'Access control',
    subject: 'The text of a refusal',
    consul: 'It is `Permission denied`.',
    gateway: 'It also names the token by its accessor, the missing right and what it is for.',
    why: 'So do newer versions of Consul.',
  },
  'acl-missing': {
    area: 'Access control',
    subject: 'A policy that does not exist',
    consul: 'It is answered 403 `ACL not found`.',
    gateway: 'It is answered 404; the text still has these words.',
    why: 'So do newer versions of Consul.',
  },
  'acl-delete': {
    area: 'Access control',
    subject: 'DELETE of a token, policy, role, auth method or binding rule that does not exist',
    consul: 'It is answered `true`.',
    gateway: 'It is answered 404, such as `Cannot find token to delete`.',
    why: 'So do newer versions of Consul.',
  },
  'acl-newer-texts': {
    area: 'Access control',
    subject: 'Some texts of errors',
    consul: 'They begin with `Bad request: `, or are empty.',
    gateway: 'They are those of newer versions of Consul.',
    why: 'Where versions differ, the newest counts.',
  },
  'acl-links': {
    area: 'Access control',
    subject: 'The index of a token or role after one of its policies was renamed or deleted',
    consul: 'It stays, although the answer changes.',
    gateway: 'It rises.',
    why: 'A client that waits then sees the change.',
  },
  'acl-listed': {
    area: 'Access control',
    subject: 'Auth methods in a list',
    consul: 'They have no MaxTokenTTL and no TokenLocality.',
    gateway: 'They have both.',
    why: 'So do newer versions of Consul.',
  },
  'acl-templates': {
    area: 'Access control',
    subject: 'Templated policies',
    consul: 'There are none.',
    gateway: 'There are those of newer versions of Consul.',
    why: 'Clients of today use them.',
  },
  'acl-server-tag': {
    area: 'Access control',
    subject: 'The tags of a member with ACLs',
    consul: 'The tag `role` tells servers from clients.',
    gateway:
      'Every gateway has the role of a server. The tag `acl_server` says whether it has `server = true`.',
    why: 'Only those can read the secrets of tokens.',
    everywhere: true,
  },
  'console-nodes': {
    area: 'Catalog',
    subject: "Nodes as Consul's console reads them, under `/v1/internal/ui`",
    consul: 'A node has neither `Datacenter` nor indexes. An answer of 404 has no index.',
    gateway:
      'A node has the same fields as under `/v1/catalog/nodes`. An answer of 404 has an index, and can be waited on.',
    why: 'The pages of a gateway use them.',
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
  },
  'txn-operations': {
    area: 'Transactions',
    subject: 'The number of operations',
    consul: 'At most 64 are allowed.',
    gateway: 'At most 128 are allowed.',
    why: 'Consul allows 128 since 1.14.',
  },
  'txn-get-or-empty': {
    area: 'Transactions',
    subject: 'The verb `get-or-empty`',
    consul: 'It is unknown.',
    gateway: 'It reads a missing key as one without a value.',
    why: 'Newer versions of Consul have it, and Vault uses it when it starts.',
  },
  'unknown-fields': {
    area: 'Errors',
    subject: 'A field that Consul 1.8.7 does not know, in a catalog, agent or transaction body',
    consul: 'The request is refused.',
    gateway: 'The field is ignored.',
    why: 'Clients for newer versions of Consul send newer fields.',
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
    consul: 'It finds instances of the service mesh; 1.8.7 ignores the parameter.',
    gateway: 'It is refused with the reason.',
    why: 'There is no service mesh, so it would never find anything.',
  },
  'node-gone-watch': {
    area: 'Catalog',
    subject: 'A blocking query for a node that is deregistered',
    consul: 'It waits for its whole time, and the answer has the index 1.',
    gateway: 'It is answered at once, with the current index.',
    why: 'Otherwise a client would learn of the end of the node minutes late.',
  },
  'agent-unknown-id': {
    area: 'Agent',
    subject: 'The id of a check or service that the agent does not have',
    consul: 'The answer is 500, or 200 for a deregistration.',
    gateway: 'The answer is 404, with the text of newer versions.',
    why: 'Consul answers 404 since 1.11, and clients then register again.',
  },
  'newer-endpoints': {
    area: 'Agent and operator',
    subject: '`/v1/agent/version`, `/v1/operator/usage` and `/v1/operator/autopilot/state`',
    consul: 'They do not exist.',
    gateway: 'They answer.',
    why: 'Newer versions of Consul have them.',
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
  'unknown-path': {
    area: 'Transport',
    subject: 'A path that is not an endpoint',
    consul: 'The answer is a 404 with an empty body.',
    gateway: 'The 404 has a line of explanation and the configured headers.',
    why: 'Newer versions of Consul do the same.',
  },
  'small-answers-plain': {
    area: 'Transport',
    subject: 'Answers under 1400 bytes, for a client that accepts gzip',
    consul: 'They are compressed.',
    gateway: 'They are not compressed.',
    why: 'Newer versions of Consul do the same: compression makes small answers larger and slower.',
  },
  'bad-request-prefix': {
    area: 'Errors',
    subject:
      'The errors for an Enterprise parameter, for an unknown log level, and for a health query without a service',
    consul: 'They begin with `Bad request: `.',
    gateway: 'They do not.',
    why: 'Newer versions of Consul dropped these words.',
  },
  'filter-catalog-services': {
    area: 'Filters',
    subject: 'The parameter `filter` of `/v1/catalog/services`',
    consul: 'It is ignored.',
    gateway: 'It is applied.',
    why: 'Newer versions of Consul apply it, and Prometheus relies on it.',
  },
  refused: {
    area: 'Refusals',
    subject: 'Parts that a gateway does not have: the service mesh, Raft, and what is not built yet',
    consul: 'They work.',
    gateway: 'They answer an error with the reason in one line.',
    why: 'An answer that looks like success would mislead clients.',
  },
  'check-times': {
    area: 'Health',
    subject: 'The interval and the timeout of a check',
    consul: 'They are not shown.',
    gateway: 'The fields `Interval` and `Timeout` show them.',
    why: 'Newer versions of Consul show them.',
    everywhere: true,
  },
  'newer-fields': {
    area: 'Agent',
    subject: "The version of a node's agent, and the datacenter of an agent's services",
    consul: 'They are not shown.',
    gateway: "The node's metadata has `consul-version`, the agent's services have `Datacenter`.",
    why: 'Newer versions of Consul show them.',
    everywhere: true,
  },
  'newer-headers': {
    area: 'Transport',
    subject: 'The header `X-Consul-Default-Acl-Policy`',
    consul: 'It is not sent.',
    gateway: 'It is sent.',
    why: 'Newer versions of Consul send it.',
    everywhere: true,
  },
  'front-page-headers': {
    area: 'Transport',
    subject: 'The configured response headers on the page at `/`',
    consul: 'They are not sent.',
    gateway: 'They are sent.',
    why: 'Newer versions of Consul send them there too.',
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
      'The answer is always current. X-Cache tells whether it was already in memory, for whichever read.',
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
    consul: 'It is 1.',
    gateway: 'It is an index with which a client can wait.',
    why: 'A client that waits with the index 1 polls in a loop.',
    everywhere: true,
  },
} as const satisfies Record<string, KnownDifference>;

export type KnownDifferenceId = keyof typeof knownDifferences;
