import { nodeHeader } from '../../../../compat/wire/http.ts';
import { checkValue, getCheck } from '../../../../src/state/catalog/catalog.ts';
import type { Command } from '../../../../src/state/command.ts';
import { authorityOf } from '../../../../src/state/migration/phases.ts';
import { check } from '../../../node/machine.ts';
import type { Stage } from './stage.ts';

const [name, id, address] = ['swapped', '5a0b0000-0000-4000-8000-000000000001', '192.0.2.8'];

/**
 * A program on a swapped host registers its node by name and address only, which removes the node's ID at Consul. The host must
 * still get sessions, and its failed checks must reach Consul.
 */
export async function lostNodeId(stage: Stage): Promise<void> {
  const { fleet, rng } = stage;
  const { source, catalog } = fleet.migration;
  const node = { Node: name, Address: address };
  const member = { CheckID: 'serfHealth', Name: 'Serf Health Status', Status: 'passing' };
  source.ask('PUT', '/v1/catalog/register', JSON.stringify({ ...node, ID: id, Check: member }));
  const attach = (generation: number, status: string): Command => ({
    kind: 'attached-node',
    op: 'attach',
    generation,
    entries: {
      node: { id, node: name, address, taggedAddresses: null, meta: null },
      services: [],
      checks: [check(name, 'disk', status)],
    },
    health: { ...check(name, 'serfHealth', 'passing'), keepsNode: true },
    retagged: [],
  });
  if ((await stage.command(rng.pick(fleet.gateways), attach(1, 'passing')))?.kind !== 'catalog') return;
  await stage.sleep(rng.exponential(1500));
  // After the catalog's cutover, the registration does not reach Consul. The host's attachment then restores the ID, and this scene has none.
  const isCutOver = (): boolean =>
    fleet.up.some((gateway) => authorityOf(catalog.phaseOf(gateway)) === 'here');
  if (isCutOver()) return;
  const headers = { [nodeHeader]: name };
  if ((await stage.put('/v1/catalog/register', node, headers))?.status !== 200 || isCutOver()) return;
  stage.count('node registered without its ID');
  const created = await stage.put('/v1/session/create', { Node: name }, headers);
  if (created?.text.includes("another host's"))
    stage.problem(`a swapped host gets no session: ${created.text}`);
  if ((await stage.command(rng.pick(fleet.gateways), attach(2, 'critical')))?.kind !== 'catalog') return;
  fleet.observer.atEnd(() => {
    const row = getCheck(source.view, name, 'disk');
    const isLost = (row && checkValue(row).status) !== 'critical' && fleet.excuses.restored.size === 0;
    return isLost && 'the failed check of a swapped host has not reached Consul';
  });
}
