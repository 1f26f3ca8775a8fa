import type { AnyPlace, Observations } from './observations.ts';

/** The first jobs are never taken, so that they wait through every step of a migration. */
const waitingJobs = 4;
const jobsMax = 10;

/** A queue that keeps its jobs as keys, and orders them by `CreateIndex`. */
export class Queue {
  readonly #seen: Observations;
  readonly #folder: string;
  /** The jobs whose creation was acknowledged, oldest first. */
  readonly #jobs: string[] = [];
  /** Names fall, so that the order of the keys is never the right one. */
  #name = 999_999;

  constructor(seen: Observations, folder: string) {
    this.#seen = seen;
    this.#folder = folder;
  }

  /** Adds a job at one place, and lists the queue and takes a job at the other. Returns whether all requests got a response. */
  async round(producer: AnyPlace, consumer: AnyPlace): Promise<boolean> {
    const [seen, folder, jobs] = [this.#seen, this.#folder, this.#jobs];
    do {
      const job = `${folder}${this.#name--}`;
      if ((await seen.write(producer, 'PUT', `kv/${job}`, 'job')) !== true) return false;
      jobs.push(job);
    } while (jobs.length < waitingJobs);
    const listed = await seen.ask(consumer, 'GET', `kv/${folder}?recurse`);
    if (listed === undefined) return false;
    const entries = JSON.parse(listed.text || '[]') as { Key: string; CreateIndex: number }[];
    const indexOf = new Map(entries.map(({ Key, CreateIndex }) => [Key, CreateIndex]));
    for (const job of jobs) if (!indexOf.has(job)) seen.missed(consumer, `the job ${job}`, listed);
    const indexes = jobs.flatMap((job) => indexOf.get(job) ?? []);
    if (indexes.some((index, at) => index <= (indexes[at - 1] ?? 0)))
      seen.wrong.push(
        `at ${consumer.name} the jobs of ${folder} have lost their order: ${indexes.join(', ')}`,
      );
    if (jobs.length < jobsMax) return true;
    return (await seen.write(consumer, 'DELETE', `kv/${jobs.splice(waitingJobs, 1).join()}`)) === true;
  }
}
