import { until } from '../../support/until.ts';
import { LoneServer } from '../in-place/lone-server.ts';
import { acl, put, send, Site, tokens } from './site.ts';

/** The machine `web-1` is Consul's only server, and also runs the application. It is migrated in place. */
export class ServerSite extends Site {
  readonly #machine = new LoneServer(tokens.root);
  #isSwapped = false;

  override async start(isMigrated: boolean): Promise<void> {
    this.isMigrated = isMigrated;
    await this.#machine.start({
      ...(await this.startApplication()),
      primary_datacenter: 'dc1',
      acl: { ...acl, tokens: { master: tokens.root } },
    });
    // Consul 1.8 starts with its legacy ACLs.
    await until(
      async () => (await send('GET', `${this.url}/v1/acl/policies?token=${tokens.root}`))[0] === 200,
    );
    for (const key of ['secret', 'app/release']) await put(`${this.url}/v1/kv/${key}`, 0);
    await this.untilWatching();
  }

  override get url(): string {
    return this.#machine.url;
  }

  override get balancer(): string {
    return this.url;
  }

  override get consulUrl(): string {
    return this.#isSwapped ? this.url.replace(':8500', ':18500') : this.url;
  }

  override get dnsAddress(): string {
    return `${this.#machine.address}:8600`;
  }

  /** Consul restarts at both sites. */
  override async swap(): Promise<void> {
    const before = [...this.runs.values()].map(({ length }) => length);
    await (this.isMigrated ? this.#machine.swap() : this.#machine.restartConsul());
    this.#isSwapped = this.isMigrated;
    await this.untilWatching(before);
    // A killed Consul without peers forgets its latest LTime, so the record of events begins here.
    this.runs.get('event')?.splice(0);
  }

  async finish(): Promise<void> {
    if (this.isMigrated) await this.#machine.run('migrate', 'finish', '-yes');
  }

  async turnConsulOff(): Promise<void> {
    if (!this.isMigrated) return;
    await this.#machine.endConsul();
    await until(() => this.#machine.output.includes('Consul is off on this machine'));
  }

  /** It returns when the watches run again. The plain site has no gateway, and Consul's restart empties its list of events too. */
  async restartServer(): Promise<void> {
    const before = [...this.runs.values()].map(({ length }) => length);
    await (this.isMigrated ? this.#machine.restartGateway() : this.#machine.restartConsul());
    await this.untilWatching(before);
  }

  override async stop(): Promise<void> {
    await this.#machine.stop();
    await super.stop();
  }
}
