import { checkValue, nodeValue, serviceValue } from '../../../src/state/catalog/catalog.ts';
import type { TxnOp, TxnResult } from '../../../src/state/kv/txn.ts';
import type { Caller } from '../../acl/access-control.ts';
import { deniedText } from '../rights.ts';

/** Operations that only look at keys without showing them: they need to see the key. All others change it, or might tell of it. */
const lookingVerbs: readonly string[] = ['check-index', 'check-session'];
/** What shows something is not refused: what the caller may not see is left out of the results. */
const showingVerbs: readonly string[] = ['get', 'get-tree', 'get-or-empty'];

/** Of each operation that the caller has no right to, its place and why. */
export function txnDenials(
  caller: Caller,
  ops: readonly TxnOp[],
): readonly { readonly opIndex: number; readonly what: string }[] {
  if (caller.shares === '') return [];
  return ops.flatMap((op, opIndex) => {
    const what = denialOf(caller, op);
    return what === undefined ? [] : [{ opIndex, what }];
  });
}

function denialOf(caller: Caller, op: TxnOp): string | undefined {
  if (showingVerbs.includes(op.verb)) return undefined;
  const { rights } = caller;
  switch (op.kind) {
    case 'kv': {
      const access = lookingVerbs.includes(op.verb) ? 'read' : 'write';
      const allowed =
        op.verb === 'delete-tree' ? rights.allowsKeyTree(op.key) : rights.allows('key', op.key, access);
      return allowed ? undefined : deniedText(caller, 'key', access, op.key);
    }
    case 'node':
      return lacking(caller, 'node', op.node.node);
    case 'service':
      return lacking(caller, 'service', op.service.service);
    case 'check':
      return op.check.serviceId === ''
        ? lacking(caller, 'node', op.check.node)
        : lacking(caller, 'service', op.check.serviceName);
    default:
      return undefined;
  }
}

function lacking(caller: Caller, resource: 'node' | 'service', name: string): string | undefined {
  return caller.rights.allows(resource, name, 'write')
    ? undefined
    : deniedText(caller, resource, 'write', name);
}

/** Whether a result is shown: others are missing without a word, as in Consul. */
export function seesResult({ rights }: Caller, result: TxnResult): boolean {
  switch (result.kind) {
    case 'kv':
      return rights.allows('key', result.row.key, 'read');
    case 'kv-empty':
      return rights.allows('key', result.key, 'read');
    case 'node':
      return rights.allows('node', nodeValue(result.row).node, 'read');
    case 'service':
      return rights.allows('service', serviceValue(result.row).service, 'read');
    case 'check': {
      const { serviceName, node } = checkValue(result.row);
      return serviceName === ''
        ? rights.allows('node', node, 'read')
        : rights.allows('service', serviceName, 'read');
    }
  }
}
