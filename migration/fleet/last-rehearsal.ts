import type { GatewayPort } from '../ports/gateway-port.ts';
import { NewestValue } from './newest-value.ts';
import { calls } from '../calls/table.ts';
import type { Rehearsal } from '../calls/schemas.ts';

/** What the fleet rehearsed last. */
export class LastRehearsal extends NewestValue<Rehearsal> {
  constructor(gateway: GatewayPort) {
    super(gateway, { key: 'last', call: calls.rehearsed });
  }
}
