import type { Installer } from '../../../test/site/installer.ts';
import { federablePackage, securePackage } from '../../../test/site/packaged.ts';

export interface Form {
  readonly installer: Installer;
  /** Otherwise the gateways run on new machines. */
  readonly isInPlace: boolean;
  /** Consul's servers, which are in eu. */
  readonly servers: number;
  /** Grapevine's servers. In place, those in eu are Consul's. */
  readonly gateways: Readonly<Record<'eu' | 'us', number>>;
  /** A small site has neither Patroni nor Vault, and meets no fault but a short cut. */
  readonly isSmall: boolean;
  /** Of the judge's ledger. It reads each key three or four times. */
  readonly writesPerSecond: number;
}

const whole = { isSmall: false, writesPerSecond: 20 };

export const forms = {
  'in-place': { ...whole, installer: securePackage, isInPlace: true, servers: 3, gateways: { eu: 3, us: 3 } },
  // Both regions have gateways beside Consul from the start. Two cores cannot carry nine servers, and the other form has three of each.
  separate: {
    ...whole,
    installer: federablePackage,
    isInPlace: false,
    servers: 1,
    gateways: { eu: 3, us: 1 },
  },
  // CI runs it on machines of any speed, and the first script stops if responses are slow.
  small: {
    installer: federablePackage,
    isInPlace: true,
    servers: 1,
    gateways: { eu: 1, us: 1 },
    isSmall: true,
    writesPerSecond: 5,
  },
} as const satisfies Record<string, Form>;
