import { FakeReplicationReader } from '../fake-consul/replication-reader.ts';
import { ReplicationFixture, until } from './fixture.ts';

type Options = ConstructorParameters<typeof ReplicationFixture>[1];

/** Tails of one source in memory, which are stopped together. */
export class Mirrored {
  source = new FakeReplicationReader();
  readonly #running: ReplicationFixture[] = [];

  readonly start = (options: Options = {}): ReplicationFixture => {
    const fixture = new ReplicationFixture(this.source, options);
    this.#running.push(fixture);
    fixture.replication.start();
    return fixture;
  };

  /** A replication of all keys, caught up. */
  readonly mirrored = async (
    keys: Record<string, string>,
    options: Options = {},
  ): Promise<ReplicationFixture> => {
    for (const [key, value] of Object.entries(keys)) this.source.set(key, value);
    const fixture = this.start(options);
    fixture.step('kv', '', 'mirror');
    await this.caughtUp(fixture);
    return fixture;
  };

  readonly caughtUp = async (fixture: ReplicationFixture): Promise<void> => {
    const wanted = (): Record<string, string> =>
      Object.fromEntries(
        [...this.source.entries.values()]
          .filter(({ key }) => !key.startsWith('_gw/'))
          .map(({ key, value }): [string, string] => [key, Buffer.from(value).toString()])
          .toSorted(),
      );
    const isSame = (): boolean =>
      fixture.replication.progress('kv', '')?.backfilled === true &&
      JSON.stringify(fixture.keys()) === JSON.stringify(wanted());
    await until(isSame, () => ({ status: fixture.replication.status(), here: fixture.keys() }));
  };

  async stop(): Promise<void> {
    await Promise.all(this.#running.splice(0).map((fixture) => fixture.replication.stop()));
  }
}
