/** What a read depends on. It decides which gateways' writes must have arrived for the read to be up to date. */
export type ReadScope =
  | { readonly kind: 'key'; readonly key: string }
  /** All keys with this prefix: the enclosing zone and all zones below the prefix. */
  | { readonly kind: 'prefix'; readonly prefix: string }
  /** Nodes, services, checks and coordinates. Every live gateway writes those of its own node. */
  | { readonly kind: 'catalog' }
  /** Sessions. Each belongs to the gateway that created it. */
  | { readonly kind: 'sessions' };

export const wholeCatalog: readonly ReadScope[] = [{ kind: 'catalog' }];
export const allSessions: readonly ReadScope[] = [{ kind: 'sessions' }];
export const allKeys: readonly ReadScope[] = [{ kind: 'prefix', prefix: '' }];
