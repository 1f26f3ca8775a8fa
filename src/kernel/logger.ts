/** Where a part of the gateway logs. The arguments are in pino's order, so the gateway's log is a `Logger` as it is. */
export interface Logger {
  debug(fields: object, message: string): void;
  info(fields: object, message: string): void;
  warn(fields: object, message: string): void;
  error(fields: object, message: string): void;
}
