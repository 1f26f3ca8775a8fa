import type { Site as FarSite } from '../assess/model.ts';
import type { Fields } from '../consul/rules/settings-table.ts';
import type { Site } from '../swap/server/site.ts';

// What `migrate init` decides. printed-steps.ts renders the steps for people, and scripts.ts for the shell.

/** What both ways of a migration are written from. */
export interface Basis {
  readonly site: Site;
  /** Where hosts are that have none of Consul's servers near them. */
  readonly farSites: readonly FarSite[];
  readonly datacenter: string;
  /** The settings of the agent that was asked. */
  readonly fields: Fields;
  readonly directory: string;
  readonly gossipKey: string;
  /** '': Consul has no ACLs. */
  readonly token: string;
}

export interface Way {
  /** The lines of each file, by its path. */
  readonly files: ReadonlyMap<string, readonly string[]>;
  readonly steps: readonly Step[];
  /** Sentences without their full stop. */
  readonly warnings?: readonly string[];
}

/** The gateways of one datacenter. `flags`: the words by which a command reaches them. */
export interface Fleet {
  readonly datacenter: string;
  readonly flags: readonly string[];
  /** Set in a federation that is migrated in place: a server on which such commands are typed. */
  readonly typedAt?: string | undefined;
}

export interface Region {
  readonly name: string;
  readonly addresses: readonly string[];
}

/** A machine of Consul, or a new one. Names and addresses from Consul's catalog may have been written by any host. */
export interface Machine {
  readonly name: string;
  readonly address: string;
}

/** A new gateway. `url` is undefined if it offers its API to no other machine. */
export interface NewGateway {
  readonly address: string;
  readonly file: string;
  readonly url: string | undefined;
}

export type Step =
  | {
      readonly kind: 'start-beside-servers';
      readonly servers: readonly (Machine & { readonly datacenter: string; readonly file: string })[];
      readonly gossipPorts: string;
      /** Set in a federation. */
      readonly wanPorts: string | undefined;
      readonly rpcPort: number;
      /** False: nothing but a firewall may keep a stranger from that port. */
      readonly needsCertificate: boolean;
    }
  | { readonly kind: 'take-ports'; readonly fleet: Fleet; readonly servers: readonly Machine[] }
  | {
      readonly kind: 'make-certificates';
      readonly fleet: Fleet;
      readonly domain: string;
      readonly gateways: readonly NewGateway[];
    }
  | {
      readonly kind: 'start-gateways';
      readonly gateways: readonly NewGateway[];
      readonly gossipPorts: string;
      readonly hostPort: number;
    }
  | {
      readonly kind: 'wait-for-gateways' | 'set-dns-token';
      readonly fleet: Fleet;
      readonly gateways: readonly NewGateway[];
    }
  | { readonly kind: 'make-groups'; readonly fleet: Fleet; readonly regions: readonly Region[] }
  | { readonly kind: 'name-gateways'; readonly region: Region }
  | {
      readonly kind: 'swap-hosts';
      readonly fleet: Fleet;
      readonly hosts: readonly Machine[];
      /** The file that names separate gateways. */
      readonly file?: string;
    }
  | {
      readonly kind: 'finish';
      readonly fleet: Fleet;
      readonly datacenterRole: 'only' | 'primary' | 'secondary';
      /** For separate gateways: the flags that name Consul. Undefined: in place. */
      readonly from: readonly string[] | undefined;
      readonly servers: readonly Machine[];
      readonly hosts: readonly Machine[];
    }
  | { readonly kind: 'add-regions'; readonly fleet: Fleet; readonly sites: readonly FarSite[] }
  | {
      readonly kind:
        | 'read-plan'
        | 'serve-reads'
        | 'save-report'
        | 'compare'
        | 'cut-over'
        | 'share'
        | 'follow'
        | 'move-zones';
      readonly fleet: Fleet;
    };

export type StepOf<Kind extends Step['kind']> = Step & { readonly kind: Kind };

export const hclList = (items: readonly string[]): string =>
  `[${items.map((each) => JSON.stringify(each)).join(', ')}]`;

/** From the first copy until the cutover. */
export function hostSteps(fleet: Fleet, { hosts }: Site, file?: string): readonly Step[] {
  return [
    { kind: 'serve-reads', fleet },
    { kind: 'save-report', fleet },
    // Also without hosts, since a script takes those that join later.
    { kind: 'swap-hosts', fleet, hosts, ...(file && { file }) },
    { kind: 'compare', fleet },
  ];
}

/** The last step of a site whose hosts have no gateways near them. */
export function addRegionSteps(fleet: Fleet, sites: readonly FarSite[]): readonly Step[] {
  return sites.length === 0 ? [] : [{ kind: 'add-regions', fleet, sites }];
}
