export interface Unconfirmed {
  readonly kind: 'unconfirmed';
  readonly zone: string;
  readonly owner: string;
  readonly reason: string;
}

/** Whether this replica has everything that was acknowledged before a read, and if not, why. */
export type Confirmation = { readonly kind: 'confirmed' } | Unconfirmed;
