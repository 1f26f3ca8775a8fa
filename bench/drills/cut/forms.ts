import type { Installer } from '../../../test/site/installer.ts';
import { federablePackage, securePackage } from '../../../test/site/packaged.ts';

export interface Form {
  readonly installer: Installer;
  /** Otherwise the gateways run on new machines. */
  readonly isInPlace: boolean;
  /** In each region. */
  readonly servers: number;
  /** A small site has neither Patroni nor Vault, and meets no fault but a short cut. */
  readonly isSmall: boolean;
  /** Of the judge's ledger. It reads each key three or four times. */
  readonly writesPerSecond: number;
}

const whole = { servers: 3, isSmall: false, writesPerSecond: 20 };

export const forms = {
  'in-place': { ...whole, installer: securePackage, isInPlace: true },
  separate: { ...whole, installer: federablePackage, isInPlace: false },
  // CI runs it on machines of any speed, and the first script stops if responses are slow.
  small: { installer: federablePackage, isInPlace: true, servers: 1, isSmall: true, writesPerSecond: 5 },
} as const satisfies Record<string, Form>;
