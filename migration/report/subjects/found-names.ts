import type { Asker } from '../../../compat/wire/response-counts.ts';
import { copyOf } from './examples.ts';

/** The limit for each sort of names: about 20,000 of ordinary length. */
const bytesMax = 3 * 1024 * 1024;

const listParameter = /[?&](?:recurse|keys)/;
const narrowing = /(?<=[?&])(?:tag|filter|node-meta|peer|passing)\b[^&]*/g;

interface Names {
  readonly all: Set<string>;
  bytes: number;
}

/**
 * The names for which this gateway's clients have got a result since it started. A name is all that selects the result, so
 * `primary.db` and `db` are two. Nothing is forgotten: once there is no room, a name that is missing here may have been found.
 */
export class FoundNames {
  readonly #keys: Names = { all: new Set(), bytes: 0 };
  readonly #lists: Names = { all: new Set(), bytes: 0 };
  readonly #services: Names = { all: new Set(), bytes: 0 };

  add(kind: string, asker: Asker): void {
    const name = nameOf(kind, asker);
    if (name === undefined) return;
    const names = this.#namesOf(asker);
    if (names.bytes >= bytesMax || names.all.has(name)) return;
    names.all.add(copyOf(name));
    names.bytes += 2 * name.length + 80;
  }

  /** What it means that nothing was found. `absent`: it is not known whether the name was found before. */
  missed(kind: string, asker: Asker): 'vanished' | 'never' | 'absent' {
    const [name, names] = [nameOf(kind, asker), this.#namesOf(asker)];
    if (name === undefined) return 'absent';
    return names.all.has(name) ? 'vanished' : names.bytes < bytesMax ? 'never' : 'absent';
  }

  #namesOf({ key, url = '' }: Asker): Names {
    return key === undefined ? this.#services : listParameter.test(url) ? this.#lists : this.#keys;
  }
}

function nameOf(kind: string, { key, service, tag = '', url }: Asker): string | undefined {
  if (kind === 'kv-read') return key;
  if (service === undefined) return undefined;
  if (url === undefined) return `${service} ${tag}`;
  // The path tells the endpoint, and the service or the prepared query.
  return `${url.split('?', 1)[0]} ${url.match(narrowing)?.join('&') ?? ''}`;
}
