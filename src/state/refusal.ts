/**
 * Why a command was not carried out. Nothing was changed.
 *
 * - `refused`: the command broke a rule; `message` is Consul's text and is sent with `status`.
 * - `not-owned`: this gateway may not write the key now.
 */
export type Refusal =
  | { readonly kind: 'refused'; readonly status: 400 | 404 | 409 | 413 | 500; readonly message: string }
  | { readonly kind: 'not-owned'; readonly zone: string; readonly owner: string; readonly reason: string };

export function refused(message: string, status: 400 | 404 | 409 | 413 | 500 = 500): Refusal {
  return { kind: 'refused', status, message };
}

/** See `AuthoredCommand.isAbandoned`. A group's earlier leader may have taken the write all the same. */
export const abandoned = refused(
  'the client closed its connection while its write waited, so the write was given up',
);
