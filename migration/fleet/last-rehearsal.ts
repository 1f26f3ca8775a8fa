import { z } from 'zod';
import type { GatewayPort } from '../ports/gateway-port.ts';
import { NewestValue } from './newest-value.ts';

const schema = z.object({
  /** Wall clock of its end, milliseconds. */
  atMs: z.number(),
  ok: z.boolean(),
  /** The term that its cutover raised. */
  term: z.number(),
  /** What was done, or what went wrong. */
  text: z.string().max(4096),
  /** The gateway that rehearsed; older versions leave it out. */
  by: z.string().max(256).optional(),
});

/** How a rehearsal of a cutover and of the way back went. */
export type Rehearsal = z.infer<typeof schema>;

/** What the fleet rehearsed last. */
export class LastRehearsal extends NewestValue<Rehearsal> {
  constructor(gateway: GatewayPort) {
    super(gateway, { key: 'last', topic: 'rehearsed', schema });
  }
}
