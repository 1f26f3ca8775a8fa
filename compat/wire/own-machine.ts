/** Whether a client's address is of the gateway's own machine. Such an address is the same on every server, and so names none. */
export function isOwnMachine(address: string): boolean {
  return /^(::ffff:)?127\.0\.0\.1$|^::1$|^$/.test(address);
}
