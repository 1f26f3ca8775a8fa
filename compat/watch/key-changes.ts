import { topic } from '../../src/state/topics.ts';
import { RecentKeys } from './recent-keys.ts';
import { TopicIndex } from './topic-index.ts';

export interface KeyChangesOptions {
  /** The highest index of all keys. */
  readonly index: () => number;
  /** Deletions with a lower index may be forgotten. */
  readonly collectedBelow: () => number;
  /** Whether there are other gateways in this datacenter. */
  readonly hasPeers: () => boolean;
  /** Calls `work` after this many milliseconds. Returns a function that cancels it. */
  readonly after: (ms: number, work: () => void) => () => void;
  /** From 0 to 1. */
  readonly random: () => number;
  /** Changes that are remembered for followers. Default: 10,000. */
  readonly rememberedMax?: number;
}

/** A follower hears something at least this often, in milliseconds: proxies close connections that are silent for a minute. */
export const quietMsMax = 20_000;

/** Tells followers which keys below their prefix have changed. */
export class KeyChanges {
  readonly #options: KeyChangesOptions;
  readonly #recent: RecentKeys;
  readonly #byTopic = new TopicIndex<KeyFollower>();
  readonly #followers = new Set<KeyFollower>();

  constructor(options: KeyChangesOptions) {
    this.#options = options;
    this.#recent = new RecentKeys(options.index(), options.rememberedMax);
  }

  get followers(): number {
    return this.#followers.size;
  }

  get hasPeers(): boolean {
    return this.#options.hasPeers();
  }

  /** Whether somebody who has everything up to this index may never learn of a deletion. 0: it has nothing. */
  isForgotten(index: number): boolean {
    return index > 0 && index < this.#options.collectedBelow() - 1;
  }

  /** Follows the changes above an index. */
  follow(prefix: string, index: number): KeyFollower {
    const topics = [topic.keyPrefix(prefix), topic.migration];
    const follower = new KeyFollower(
      prefix,
      this.#recent,
      this.#options,
      this.#recent.positionAfter(index),
      () => {
        if (this.#followers.delete(follower)) this.#byTopic.remove(follower, topics);
      },
    );
    this.#followers.add(follower);
    this.#byTopic.add(follower, topics);
    return follower;
  }

  /** A commit changed these topics. */
  touch(topics: ReadonlySet<string>): void {
    const position = this.#recent.end;
    this.#recent.note(topics, this.#options.index());
    if (this.#followers.size === 0) return;
    for (const follower of this.#byTopic.affected(topics)) follower.changedFrom(position);
  }

  /** Ends all followers. */
  close(): void {
    for (const follower of [...this.#followers]) follower.close();
  }
}

/** A client that follows the changes below a prefix. */
export class KeyFollower {
  readonly #prefix: string;
  readonly #recent: RecentKeys;
  readonly #options: KeyChangesOptions;
  readonly #onClose: () => void;
  /** From where on there are changes that it has not taken. Undefined: they are forgotten. 'none': there are none. */
  #position: number | undefined | 'none';
  #wake = (): void => undefined;
  isClosed = false;

  constructor(
    prefix: string,
    recent: RecentKeys,
    options: KeyChangesOptions,
    position: number | undefined,
    onClose: () => void,
  ) {
    this.#prefix = prefix;
    this.#recent = recent;
    this.#options = options;
    this.#position = position;
    this.#onClose = onClose;
  }

  /**
   * The keys that have changed since the last call. Undefined: some of them are forgotten, so all below the prefix have to be
   * looked at; the next call goes on from now.
   */
  take(): readonly string[] | undefined {
    const position = this.#position;
    this.#position = 'none';
    if (position === 'none') return [];
    return position === undefined ? undefined : this.#recent.from(position, this.#prefix);
  }

  /** Resolves with false when something has changed, and with true when nothing has for a while. */
  wait(): Promise<boolean> {
    if (this.isClosed || this.#position !== 'none') return Promise.resolve(false);
    return new Promise((resolve) => {
      // Followers that came together do not all wake together.
      const ms = (quietMsMax / 2) * (1 + this.#options.random());
      const callOff = this.#options.after(ms, () => resolve(true));
      this.#wake = () => {
        callOff();
        resolve(false);
      };
    });
  }

  changedFrom(position: number): void {
    if (this.#position === 'none') this.#position = position;
    this.#wake();
  }

  close(): void {
    this.isClosed = true;
    this.#onClose();
    this.#wake();
  }
}
