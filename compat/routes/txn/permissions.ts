import { checkValue, nodeValue, serviceValue } from '../../../src/state/catalog/catalog.ts';
import type { TxnOp, TxnResult } from '../../../src/state/kv/txn.ts';
import type { ReadView } from '../../../src/state/store.ts';
import { isUnrestricted, type Caller } from '../../acl/access-control.ts';
import { ownerOf, writtenByCheck, writtenByNode, writtenByService } from '../catalog/permissions.ts';
import { deniedText, type Written } from '../../acl/permissions.ts';

/** Operations that only look at keys without showing them: they need to see the key. All others change it, or might tell of it. */
const lookingVerbs: readonly string[] = ['check-index', 'check-session'];
/** What shows something is not refused: what the caller may not see is left out of the results. */
const showingVerbs: readonly string[] = ['get', 'get-tree', 'get-or-empty'];

/** The position of each operation for which the caller has no permission, and the reason. */
export function txnDenials(
  caller: Caller,
  view: ReadView,
  ops: readonly TxnOp[],
): readonly { readonly opIndex: number; readonly what: string }[] {
  if (isUnrestricted(caller)) return [];
  return ops.flatMap((op, opIndex) => {
    const what = denialOf(caller, view, op);
    return what === undefined ? [] : [{ opIndex, what }];
  });
}

function denialOf(caller: Caller, view: ReadView, op: TxnOp): string | undefined {
  if (showingVerbs.includes(op.verb)) return undefined;
  const { permissions } = caller;
  switch (op.kind) {
    case 'kv': {
      const access = lookingVerbs.includes(op.verb) ? 'read' : 'write';
      const allowed =
        op.verb === 'delete-tree'
          ? permissions.allowsKeyTree(op.key)
          : permissions.allows('key', op.key, access);
      return allowed ? undefined : deniedText(caller, 'key', access, op.key);
    }
    case 'node':
      return lacking(caller, writtenByNode(view, op.node));
    case 'service':
      return lacking(caller, writtenByService(view, op.service));
    case 'check':
      // Consul goes by the service name in the request, so that one is needed as well.
      return lacking(caller, [ownerOf(op.check), ...writtenByCheck(view, op.check)]);
    default:
      return undefined;
  }
}

function lacking(caller: Caller, all: readonly Written[]): string | undefined {
  const first = all.find(([resource, name]) => !caller.permissions.allows(resource, name, 'write'));
  return first && deniedText(caller, first[0], 'write', first[1]);
}

/** Whether a result is shown: others are missing without a word, as in Consul. */
export function seesResult({ permissions }: Caller, result: TxnResult): boolean {
  switch (result.kind) {
    case 'kv':
      return permissions.allows('key', result.row.key, 'read');
    case 'kv-empty':
      return permissions.allows('key', result.key, 'read');
    case 'node':
      return permissions.allows('node', nodeValue(result.row).node, 'read');
    case 'service':
      return permissions.allows('service', serviceValue(result.row).service, 'read');
    case 'check': {
      const { serviceName, node } = checkValue(result.row);
      return serviceName === ''
        ? permissions.allows('node', node, 'read')
        : permissions.allows('service', serviceName, 'read');
    }
  }
}
