/** What the store uses of a connection of better-sqlite3, so that one on another thread can stand in for it. */
export interface Sql {
  prepare(sql: string): Statement;
  /** If omitted: statements throw once SQLite has rolled back by itself. */
  readonly inTransaction?: boolean;
}

export interface Statement {
  run(...parameters: unknown[]): { readonly lastInsertRowid: number | bigint };
  get(...parameters: unknown[]): unknown;
  all(...parameters: unknown[]): unknown[];
  iterate(...parameters: unknown[]): Iterable<unknown>;
  pluck(): Statement;
  raw(): Statement;
}
