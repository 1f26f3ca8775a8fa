/** What a read depends on. It decides which gateways' writes must have arrived for the read to be up to date. */
export type ReadScope =
  /** `isOfClient`: see `ConfirmScope`. */
  | { readonly kind: 'key'; readonly key: string; readonly isOfClient?: true }
  /** All keys with this prefix: the enclosing zone and all zones below the prefix. */
  | { readonly kind: 'prefix'; readonly prefix: string; readonly isOfClient?: true }
  /** Nodes, services, checks and coordinates. Every live gateway writes those of its own node. `region`: only its writers count. */
  | { readonly kind: 'catalog'; readonly region?: string }
  /** Sessions. Each belongs to the gateway that created it. `id`: only this one is read. */
  | { readonly kind: 'sessions'; readonly region?: string; readonly id?: string };

export const wholeCatalog: readonly ReadScope[] = [{ kind: 'catalog' }];
export const allSessions: readonly ReadScope[] = [{ kind: 'sessions' }];
export const allKeys: readonly ReadScope[] = [{ kind: 'prefix', prefix: '' }];

export function isOfKeys({ kind }: ReadScope): boolean {
  return kind === 'key' || kind === 'prefix';
}
