import { join } from 'node:path';
import { expect } from '@jest/globals';
import type { FleetGateway, FleetProcess } from '../support/fleet-process.ts';

/** What must hold after every recipe of the manual: `status` exits with 0, a reload works, and a snapshot can be saved. */
export async function expectRecovered(fleet: FleetProcess, gateway: FleetGateway, token = ''): Promise<void> {
  const cli = (...args: string[]) => gateway.cli(...args, `-token=${token}`);
  await fleet.until(`status at ${gateway.name} exits with 0`, async () => {
    const { code, stdout, stderr } = await cli('status');
    if (code !== 0) throw new Error(stdout + stderr);
    return true;
  });
  expect(await cli('reload')).toMatchObject({ code: 0 });
  expect(await cli('snapshot', 'save', join(fleet.place, 'recovered.tgz'))).toMatchObject({
    code: 0,
  });
}
