import { setTimeout } from 'node:timers/promises';
import type { FleetClient } from '../../support/fleet-client.ts';

/** Changes tokens and policies through one client, and records what was acknowledged. */
export class AclLedger {
  /** By path: the description that each entry must have, or null if it was deleted. An entry in doubt is left out. */
  readonly entries = { global: new Map<string, string | null>(), local: new Map<string, string | null>() };
  readonly #client: FleetClient;
  readonly #running: Promise<void>;
  #isOver = false;

  constructor(client: FleetClient, name: string) {
    this.#client = client;
    this.#running = this.#run(name);
  }

  stop(): Promise<void> {
    this.#isOver = true;
    return this.#running;
  }

  /** The entries that `at` does not show as they were acknowledged. */
  async broken(scope: 'global' | 'local', at: FleetClient): Promise<readonly string[]> {
    const shown = new Map<string, string>();
    for (const [list, kind] of [
      ['tokens', 'token'],
      ['policies', 'policy'],
    ])
      for (const each of await at.json<Entry[]>(`/v1/acl/${list}`))
        shown.set(`/v1/acl/${kind}/${idOf(each)}`, each.Description);
    return [...this.entries[scope]].flatMap(([path, wanted]) =>
      (shown.get(path) ?? null) === wanted ? [] : `${path} is ${shown.get(path)}, not ${wanted}`,
    );
  }

  /** Each round creates three entries, and changes or deletes those of an earlier round. */
  async #run(name: string): Promise<void> {
    const earlier: { readonly path: string; readonly entry: Entry }[] = [];
    for (let n = 0; !this.#isOver; n++, await setTimeout(700)) {
      for (const fields of [{ Local: false }, { Local: true }, { Name: `${name}-${n}` }]) {
        const base = `/v1/acl/${'Name' in fields ? 'policy' : 'token'}`;
        const entry = await this.#write('PUT', base, { ...fields, Description: 'new' });
        if (entry === undefined) continue;
        earlier.push({ path: `${base}/${idOf(entry)}`, entry });
        this.#entriesOf(entry).set(`${base}/${idOf(entry)}`, 'new');
      }
      for (const { path, entry } of earlier.splice(0, earlier.length - 9)) {
        const Description = n % 3 === 0 ? 'changed' : null;
        const changed = { Name: entry.Name, Local: entry.Local, Description };
        const done = await (Description === null
          ? this.#write('DELETE', path)
          : this.#write('PUT', path, changed));
        if (done === undefined) this.#entriesOf(entry).delete(path);
        else this.#entriesOf(entry).set(path, Description);
      }
    }
  }

  #entriesOf({ Local }: Entry): Map<string, string | null> {
    return this.entries[Local === true ? 'local' : 'global'];
  }

  async #write(method: 'PUT' | 'DELETE', path: string, body?: object): Promise<Entry | undefined> {
    const answer = await this.#client.ask(method, path, body && JSON.stringify(body)).catch(() => undefined);
    return answer?.status === 200 ? (JSON.parse(answer.text) as Entry) : undefined;
  }
}

interface Entry {
  readonly ID?: string;
  readonly AccessorID?: string;
  readonly Name?: string;
  readonly Local?: boolean;
  readonly Description: string;
}

const idOf = ({ ID, AccessorID }: Entry): string | undefined => AccessorID ?? ID;
