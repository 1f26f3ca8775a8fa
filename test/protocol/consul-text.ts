import { operationsOf, type FakeReply, type TxnOp } from '../migration/fake-consul/api.ts';

/** A request to Consul and its response, each in a few words. `index`: Consul's index afterwards. */
export function exchangeText(
  url: string,
  body: string,
  reply: FakeReply,
  index: number,
): { readonly asked: string; readonly told: string } {
  const [path = '', query = ''] = url.split('?');
  if (path === '/v1/catalog/service/consul') return { asked: 'list servers', told: 'consul-1' };
  if (path === '/v1/catalog/datacenters') return { asked: 'list datacenters', told: 'dc1' };
  if (path === '/v1/txn') {
    const operations = operationsOf(body).map(operationText);
    const failed = (JSON.parse(reply.body) as { Errors: { OpIndex: number }[] | null }).Errors?.[0];
    const told = failed ? `refused: ${operations[failed.OpIndex]} fails` : `done at index ${index}`;
    return { asked: `txn ${operations.join(', ')}`, told };
  }
  const key = decodeURIComponent(path.slice('/v1/kv/'.length));
  const asked = `read ${key}${query.includes('recurse') ? '*' : ''}`;
  if (reply.status === 404) return { asked, told: 'not found' };
  return { asked, told: (JSON.parse(reply.body) as readonly TxnOp[]).map(entryText).join(' ') };
}

function operationText(op: TxnOp): string {
  return op.Verb === 'check-index' ? `${op.Key} is at index ${op.Index}` : `${op.Verb} ${entryText(op)}`;
}

function entryText({ Key, Value }: Pick<TxnOp, 'Key' | 'Value'>): string {
  return `${Key}=${Buffer.from(Value ?? '', 'base64').toString()}`;
}
