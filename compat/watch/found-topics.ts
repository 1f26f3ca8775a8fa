import { keyOfTopic, type Dependencies } from '../../src/state/topics.ts';

/**
 * The topics of a read that takes many steps. It may find a topic after a commit has touched it: the health of a service learns
 * its nodes one by one. So commits are noted while it runs. A read has to name keys in its first step.
 */
export class FoundTopics implements Dependencies {
  #found = new Set<string>();
  readonly #touched = new Set<string>();

  add(topic: string): void {
    this.#found.add(topic);
  }

  touch(topics: Iterable<string>): void {
    for (const name of topics) if (keyOfTopic(name) === undefined) this.#touched.add(name);
  }

  /** Whether the read may turn out to be outdated. */
  get hasCommits(): boolean {
    return this.#touched.size > 0;
  }

  /** The topics that were found since the last call, and whether a commit has touched any. */
  take(): { readonly topics: Set<string>; readonly isOutdated: boolean } {
    const topics = this.#found;
    this.#found = new Set();
    return { topics, isOutdated: [...this.#touched].some((name) => topics.has(name)) };
  }
}
