import { plural } from '../../../compat/text/format.ts';
import { gatewayNodePrefix } from '../../consul/rules/gateway-names.ts';
import { ownNodes } from '../../consul/rules/gateway-nodes.ts';
import { isNodeNameMirrored, isPathSafe } from '../../consul/rules/key-rules.ts';
import type { GatewayPort } from '../../ports/gateway-port.ts';
import type { CatalogItem } from '../reader/replication-reader.ts';
import { isExported, serviceOfItem } from './catalog-entries.ts';

export const oddNameText = 'the name does not fit in a URL';
const namedMax = 5;

/** Consul accepts any name in a registration, but refuses or redirects a URL with a control character, `..` or `//`. */
export function isCopiedService(name: string): boolean {
  return name !== 'consul' && isPathSafe(name);
}

/** Which nodes and entries are copied, for the time of one comparison. */
export interface CopiedEntries {
  readonly hasNode: (name: string) => boolean;
  /** Must be called in the order of a response, where a node comes before its instances and checks. */
  readonly has: (item: CatalogItem) => boolean;
}

/** Not copied: the fleet's own nodes under both their names, the service of Consul's servers, and what no URL can name. */
export function copiedEntries(gateway: GatewayPort): CopiedEntries {
  const own = ownNodes(gateway);
  const exported = new Set<string>();
  const hasNode = (spelled: string): boolean => {
    const name = spelled.toLowerCase();
    const isAlias = name.startsWith(gatewayNodePrefix) && own.has(name.slice(gatewayNodePrefix.length));
    return !isAlias && !own.has(name) && isNodeNameMirrored(name);
  };
  const has = (item: CatalogItem): boolean => {
    if (item.kind === 'node' && isExported(item)) exported.add(item.node);
    const service = serviceOfItem(item);
    return !exported.has(item.node) && hasNode(item.node) && (service === '' || isCopiedService(service));
  };
  return { hasNode, has };
}

/** `entries`: each names an entry with the reason. */
export function uncopiedEntriesText(entries: readonly string[]): string {
  const more = entries.length > namedMax ? `; and ${entries.length - namedMax} more` : '';
  return (
    `${plural(entries.length, 'entry', 'entries')} of the catalog cannot be copied: ` +
    `${entries.slice(0, namedMax).join('; ')}${more}. Rename or deregister them at Consul. Everything else is copied`
  );
}
