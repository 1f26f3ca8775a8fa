// How Consul was installed at a site. installers.ts has the public ways, and packaged.ts the sites of longer tests.

/** What an installer is told about a machine and its site. */
export interface Facts {
  readonly name: string;
  readonly address: string;
  readonly datacenter: string;
  readonly network: string;
  /** The addresses of the servers of its datacenter. */
  readonly servers: readonly string[];
  readonly isServer: boolean;
  readonly gossipKey: string;
  /** The token of a host. */
  readonly token: string;
  /** Empty unless `acl` is `in files`. */
  readonly rootToken: string;
}

export interface Installer {
  readonly user: string;
  readonly program: string;
  /** After `agent`. */
  readonly flags: string;
  /** Lines of consul.service, beside `User`, `Group` and `ExecStart`. Without any, Consul runs under runit. */
  readonly unit: readonly string[];
  /** Consul and its unit come in a .deb, and a unit `application` requires Consul. */
  readonly isPackage?: true;
  /** They belong to the user. */
  readonly directories: readonly string[];
  /** An object is written as HCL or JSON, by the name of its file. */
  readonly files: (facts: Facts) => Readonly<Record<string, object | string>>;
  readonly certificates?: {
    readonly directory: string;
    /** `server`: only servers have one, with Consul's name for servers. `machine`: each machine has one with its own name. */
    readonly kind: 'server' | 'machine';
    /** As in Consul's guide for Vault, `ca_file` has an intermediate authority alone, and no machine knows its root. */
    readonly isIntermediate?: true;
  };
  /** What the token of a host is. `in files`: the servers' files also have the management token. Undefined: no ACLs. */
  readonly acl?: 'node identity' | 'default token' | 'in files';
  readonly hasOnlyHttps?: true;
  /** Where clients reach the agent, if not at port 8500 of localhost. */
  readonly url?: (facts: Facts) => string;
  /** The directory for new services, and the command that applies them. */
  readonly services: string;
  readonly reload: string;
}
