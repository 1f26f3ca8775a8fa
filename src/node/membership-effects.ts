import type { SwimEffect } from '../swim/effects.ts';
import type { Effect, Pool } from './machine-port.ts';

/** The machine's effect for an effect of membership in a pool; undefined for those that the machine handles itself. */
export function membershipEffect(pool: Pool, effect: SwimEffect): Effect | undefined {
  switch (effect.kind) {
    case 'send': {
      const { to, channel, message } = effect;
      return { kind: 'send', pool, to, channel, bulk: false, message: { family: 'swim', body: message } };
    }
    case 'event':
      return { kind: 'member', pool, change: effect };
    case 'join-result': {
      const { token, joined, failures } = effect;
      return { kind: 'joined', token, count: joined, failures };
    }
    case 'left':
      return effect;
    case 'conflict':
    case 'refused':
      return { ...effect, pool };
    case 'persist':
    case 'cluster':
      return undefined;
  }
}
