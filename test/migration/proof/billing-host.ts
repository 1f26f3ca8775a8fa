import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from '@jest/globals';
import { eventually, type ReferenceFleet } from '../../support/reference/fleet.ts';
import type { Machine } from '../../support/reference/machine.ts';

const name = 'billing-1';

/** A host with a service and a lock of its own. No other client depends on it, so its death must harm nobody else. */
export class BillingHost {
  readonly name = name;
  readonly services = ['invoices'];
  readonly locks = ['eu/locks/payments'];
  readonly machine: Machine;

  private constructor(machine: Machine) {
    this.machine = machine;
  }

  /** For Consul's fleet: unlike the other hosts, this one has no instance of `web`. */
  static prepare(this: void, machine: Machine): void {
    if (machine.name !== name) return;
    const config = JSON.parse(readFileSync(join(machine.directory, 'consul.json'), 'utf8')) as object;
    machine.write('consul.json', JSON.stringify({ ...config, services: [] }));
  }

  static async add(consul: ReferenceFleet): Promise<BillingHost> {
    const host = new BillingHost(await consul.addHost(name, 'eu'));
    const client = host.machine.client(consul.tokens.app);
    await eventually(async () => (await client.get(`/v1/health/node/${name}`)).text.includes('serfHealth'));
    for (const Name of host.services)
      expect((await client.put('/v1/agent/service/register', JSON.stringify({ Name }))).status).toBe(200);
    const { ID } = await client.json<{ ID: string }>('/v1/session/create', {});
    for (const key of host.locks)
      expect((await client.put(`/v1/kv/${key}?acquire=${ID}`)).text.trim()).toBe('true');
    return host;
  }

  kill(): Promise<void> {
    return this.machine.kill();
  }
}
