/** After the first answer of another member, what the others hold has arrived here within this time. */
const catchUpMs = 5000;

/**
 * How far this gateway may trust the members that it restored from disk when it started. They are as old as its last
 * run: nobody needs to be told of them, and the other members may have forgotten some of them since.
 */
export class RestoredMembers {
  #currentFromMs = Infinity;
  #compared: boolean;
  readonly #doubted = new Set<string>();
  readonly #ids: ReadonlySet<string>;

  constructor(ids: readonly string[]) {
    this.#ids = new Set(ids);
    this.#compared = ids.length === 0;
  }

  has(id: string): boolean {
    return this.#ids.has(id);
  }

  /** Whether any other member has responded since the start. */
  get hasContact(): boolean {
    return this.#currentFromMs < Infinity;
  }

  noteContact(nowMs: number): void {
    if (!this.hasContact) this.#currentFromMs = nowMs + catchUpMs;
  }

  /**
   * Whether this gateway has caught up with the pool: from then on it treats what it holds as the pool's present state.
   */
  isCurrent(nowMs: number): boolean {
    return nowMs >= this.#currentFromMs;
  }

  /**
   * Whether others may be told of the restored members: after this gateway compared them with another member's, or,
   * when all gateways start at once and none knows better, once it `isCurrent`.
   */
  mayBeTold(nowMs: number): boolean {
    return this.#compared || this.isCurrent(nowMs);
  }

  noteCompared(): void {
    this.#compared = true;
  }

  /** Another member does not know this one: nobody is told of it, and it is forgotten if it does not respond either. */
  doubt(id: string): void {
    this.#doubted.add(id);
  }

  isDoubted(id: string): boolean {
    return this.#doubted.has(id);
  }

  /** The member responded, others told of it, or it was forgotten. */
  endDoubt(id: string): void {
    if (this.#doubted.size > 0) this.#doubted.delete(id);
  }
}
