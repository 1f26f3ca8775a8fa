export interface Form {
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
  'in-place': { ...whole, isInPlace: true },
  separate: { ...whole, isInPlace: false },
  // CI runs it on machines of any speed, and the first script stops if responses are slow.
  small: { isInPlace: true, servers: 1, isSmall: true, writesPerSecond: 5 },
} as const satisfies Record<string, Form>;
