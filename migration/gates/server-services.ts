import { isJsonObject } from '../../compat/wire/go-json.ts';
import { err, ok, type Result } from '../../src/kernel/result.ts';
import type { Consul } from '../consul/consul.ts';
import { decodeObject, stringOf } from '../consul/read/decode.ts';

/** The services that are registered at the agents of Consul's servers, each as `NAME on NODE`. It reads only those nodes. */
export async function readServerServices(
  consul: Consul,
  servers: readonly string[],
): Promise<Result<readonly string[], string>> {
  const found = new Set<string>();
  for (const server of servers) {
    const answer = await consul.ask({
      method: 'GET',
      path: `/v1/catalog/node/${encodeURIComponent(server)}`,
    });
    if (answer.kind !== 'answer') return err(`Consul does not respond: ${answer.why}`);
    if (answer.status !== 200) return err(`Consul responds ${answer.status}`);
    const node = decodeObject(answer.body.toString());
    if (!node.ok) return node;
    const services = node.value?.['Services'];
    for (const [id, service] of Object.entries(isJsonObject(services) ? services : {}))
      if (id !== 'consul' && isJsonObject(service)) found.add(`${stringOf(service, 'Service')} on ${server}`);
  }
  return ok([...found].toSorted());
}
