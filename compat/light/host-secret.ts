import { createHash } from 'node:crypto';
import { attachedHealth, rowsOfNode, type HostEntries } from '../../src/state/catalog/attached-nodes.ts';
import { checkValue, nodeValue, serviceValue } from '../../src/state/catalog/catalog.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { RowView } from '../../src/state/store.ts';

// A host gets a secret at an authorised attachment, and its replicated serfHealth has the digest. With the secret the host can
// attach to any gateway after its token has lost `node:write`. It then keeps what the catalog has, and reports only its checks.

export const secretDigest = (secret: string): string =>
  createHash('sha256').update(secret).digest('base64url');

export function isSecretOf(view: RowView, node: string, secret: string | undefined): boolean {
  const health = attachedHealth(view, node);
  return !!secret && health !== undefined && checkValue(health).secretDigest === secretDigest(secret);
}

/** What the catalog has of a host. Undefined: it has no such node. */
export function publishedEntries(view: RowView, node: string): HostEntries | undefined {
  const rows = rowsOfNode(view, node).filter(({ value }) => value !== null);
  const of = (kind: Kind): typeof rows => rows.filter((row) => row.kind === kind);
  const [own] = of(Kind.node);
  const checks = of(Kind.check)
    .map(checkValue)
    .filter(({ checkId }) => checkId !== 'serfHealth');
  return own && { node: nodeValue(own), services: of(Kind.service).map(serviceValue), checks };
}
