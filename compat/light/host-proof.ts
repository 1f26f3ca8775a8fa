// A host without a certificate proves itself to the listener for hosts by a header, and only over TLS.

export const proofHeader = 'x-grapevine-proof';

export interface HostProof {
  readonly node: string;
  /** The agent token; '' for the anonymous token. */
  readonly token: string;
  /** See `AttachRequest.secret`. */
  readonly secret: string;
}

export function proofText(proof: HostProof): string {
  return new URLSearchParams({ ...proof }).toString();
}

export function parseProof(text: string): HostProof {
  const fields = new URLSearchParams(text);
  const field = (name: keyof HostProof): string => fields.get(name) ?? '';
  return { node: field('node'), token: field('token'), secret: field('secret') };
}
