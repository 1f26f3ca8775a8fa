// The recordings are those of Consul 1.21.4, the version that gateways report. This is what a real Consul from just after 1.22.0
// answers in another way. docs/development/conformance.md lists it.

export const changesSinceRecordings: readonly { readonly what: string; readonly problem: RegExp }[] = [
  {
    what: 'Some responses have `; charset=utf-8` in their `Content-Type`.',
    problem: /header Content-Type: "([\w/]+)" against "\1; charset=utf-8"$/,
  },
  {
    what: '`/v1/catalog/service` has `"ServicePorts":null` for a service without named ports, and `/v1/agent/self` has `Config.BindAddr`.',
    problem: /\.ServicePorts: no such field against null$|\.Config\.BindAddr: no such field against/,
  },
  {
    what: 'A key that begins or ends with a space is refused.',
    problem:
      / PUT \/v1\/kv\/odd\/trail%20: | GET \/v1\/kv\/odd\/\?(keys|recurse): body \$(: 12 elements against 11|\[10\])/,
  },
  {
    what: 'An event is refused if its payload has more than 300 bytes, or an unknown length.',
    problem: / PUT \/v1\/event\/fire\/(big|chunked): /,
  },
  {
    what: 'The token `anonymous` is not told that ACLs have filtered a result.',
    problem: / GET \/v1\/kv\/\?recurse: header X-Consul-Results-Filtered-By-ACLs: true against absent$/,
  },
  {
    what: 'A registration without the name of its service has another error text.',
    problem: /"Must provide service name \(Service\.Service\)" against "service name /,
  },
  { what: 'Nodes and `/v1/agent/version` show the newer version.', problem: /ersion: "1\.21\.4" against / },
];
