import type { AgentProcess } from '../test/support/agent-process.ts';
import { ask } from './ask.ts';

/** A node, and five instances with a check each. */
export const entriesPerNode = 11;

/** Registers nodes. Two of the five instances on each are of one large service, the others of services with ten instances. */
export async function fillCatalog(agent: AgentProcess, nodes: number): Promise<void> {
  for (let node = 0; node < nodes; node++) await registerNode(agent, node);
}

export async function registerNode(agent: AgentProcess, node: number): Promise<void> {
  const Node = `node-${node}`;
  const Address = `127.1.${node >> 8}.${node & 255}`;
  const instances = Array.from({ length: 5 }, (_, nth) => {
    const ID = `service-${Math.floor(node / 10)}-${nth}`;
    const Service = nth < 2 ? 'large' : ID;
    return [
      { Service: { Verb: 'set', Node, Service: { ID, Service, Address, Tags: ['a', 'b'], Port: 80 } } },
      { Check: { Verb: 'set', Check: { Node, CheckID: ID, Name: ID, ServiceID: ID, Status: 'passing' } } },
    ];
  });
  const ops = [{ Node: { Verb: 'set', Node: { Node, Address: '127.0.0.1' } } }, ...instances.flat()];
  await ask(agent, 'PUT', '/v1/txn', JSON.stringify(ops));
}
