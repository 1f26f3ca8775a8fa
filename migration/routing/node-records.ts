import { decodeRecord, mirrorKinds } from '../../compat/routes/grapevine/mirror-decode.ts';
import type { NodeNames } from '../consul/rules/gateway-names.ts';
import { GoFields } from '../../compat/wire/go-json.ts';
import {
  checksOfNode,
  checkValue,
  serviceValue,
  getCheck,
  getNode,
  getService,
  servicesOfNode,
} from '../../src/state/catalog/catalog.ts';
import { mirrorName, type MirrorRecord } from '../../src/state/migration/mirror.ts';
import type { ReadView, Row } from '../../src/state/store.ts';
import type { CatalogEntry } from '../consul/read/consul-reader.ts';
import type { SourceNode } from '../consul/read/read-node.ts';
import { stringOf } from '../consul/read/decode.ts';
import { canonicalCatalogValue, type CatalogKind } from '../consul/rules/canonical.ts';
import { mirrorDigest } from '../consul/rules/digest.ts';

/** The entries of a node as records to store at this gateway. Entries that cannot be decoded are left to replication. */
export function recordsOf(
  name: string,
  found: Pick<SourceNode, 'node' | 'services' | 'checks'>,
  context: { readonly gatewayNodes: NodeNames },
): readonly MirrorRecord[] {
  const records: MirrorRecord[] = [];
  const add = (kind: CatalogKind, key: string, entry: CatalogEntry): void => {
    const value = canonicalCatalogValue(kind, entry.raw);
    const record = {
      Kind: kind,
      Key: key,
      Value: value,
      Stamp: entry.modifyIndex,
      Created: entry.createIndex,
    };
    const decoded = decodeRecord(kind, new GoFields(record, 'MirrorRecord'), {
      ...context,
      node: name,
      valueBytesMax: Infinity,
      digest: mirrorDigest,
    });
    if (decoded.ok) records.push(decoded.value);
  };
  if (found.node !== null) add('node', name, found.node);
  for (const [id, service] of found.services) {
    if (stringOf(service.raw, 'Service') !== 'consul') add('service', `${name}/${id}`, service);
  }
  for (const [id, check] of found.checks) {
    if (stringOf(check.raw, 'ServiceName') !== 'consul') add('check', `${name}/${id}`, check);
  }
  return records;
}

/** Deletions of what a client deregistered at Consul, as far as `found`, which was read afterwards, does not have it. */
export function removalsOf(
  view: ReadView,
  removed: { readonly node: string; readonly serviceId: string; readonly checkId: string },
  found: SourceNode,
): readonly MirrorRecord[] {
  const { node, serviceId, checkId } = removed;
  const whole = serviceId === '' && checkId === '';
  const services = new Set([...found.services.keys()].map((id) => id.toLowerCase()));
  const checks = new Set([...found.checks.keys()].map((id) => id.toLowerCase()));
  const isNamed = (row: Row): boolean => {
    if (row.value === null) return false;
    const id = (
      row.kind === mirrorKinds.service ? serviceValue(row).id : checkValue(row).checkId
    ).toLowerCase();
    if (row.kind === mirrorKinds.service) {
      return !services.has(id) && (whole || id === serviceId.toLowerCase());
    }
    const ofService = serviceId !== '' && checkValue(row).serviceId.toLowerCase() === serviceId.toLowerCase();
    return !checks.has(id) && (whole || ofService || id === checkId.toLowerCase());
  };
  const stored = getNode(view, node);
  const service = getService(view, node, serviceId);
  const ownServices = whole ? [...servicesOfNode(view, node)] : service === undefined ? [] : [service];
  const check = getCheck(view, node, checkId);
  const ownChecks =
    whole || serviceId !== '' ? [...checksOfNode(view, node)] : check === undefined ? [] : [check];
  return [
    ...ownChecks.filter(isNamed),
    ...ownServices.filter(isNamed),
    ...(whole && found.node === null && stored !== undefined ? [stored] : []),
  ].map((row) => ({
    kind: row.kind as MirrorRecord['kind'],
    key: row.key,
    stamp: found.index,
    born: row.born,
    value: null,
    ix: null,
    name: mirrorName(row),
  }));
}
