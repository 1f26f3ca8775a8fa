/** How one kind of outgoing connection differs from the others. */
interface Rules {
  /** Whether `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY` apply. */
  readonly takesProxy: boolean;
  /** Whether a certificate without DNS names may have the name as its Common Name. Go has dropped that. */
  readonly takesCommonName: boolean;
}

const asGoHttp: Rules = { takesProxy: true, takesCommonName: false };
const asGoDial: Rules = { takesProxy: false, takesCommonName: false };
/** Consul's agents may check no name among themselves, so these are not stricter than Node. */
const insideSite: Rules = { takesProxy: false, takesCommonName: true };

/**
 * Every kind of connection that can have TLS or a proxy, with the rules that Consul has for it. Each trusts the authorities that
 * its comment names, and those of the machine if none are set. Gossip, DNS and the collectors of metrics have neither TLS nor a proxy.
 * listener-tls.ts has the connections that are accepted.
 */
export const connectionKinds = {
  /** With `enable_agent_tls_for_checks`, all checks trust the authorities of `tls.internal_rpc`. */
  httpCheck: asGoHttp,
  grpcCheck: asGoHttp,
  tcpCheck: asGoDial,
  h2pingCheck: asGoDial,
  watchHandler: asGoHttp,
  /** The authority in the auth method. */
  login: asGoHttp,
  /** For Kubernetes, the authority in the kubeconfig. */
  cloud: asGoHttp,
  /** Through a proxy it would be the metadata of the proxy's machine. */
  cloudMetadata: asGoDial,
  /** `-ca-file`, or else `-ca-path`. */
  command: asGoHttp,
  /** From a light agent: the authorities of `tls.internal_rpc`. */
  gateway: insideSite,
  /** To Consul and the gateways: `migration.ca_file`, or the flags of the command. */
  migration: insideSite,
} as const;

export type ConnectionKind = keyof typeof connectionKinds;
