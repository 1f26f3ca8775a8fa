import { err, ok, type Result } from '../../../src/kernel/result.ts';
import { parseGoDuration } from '../../wire/go-duration.ts';
import { isJsonObject, type JsonObject, type JsonValue } from '../../wire/go-json.ts';

type Kind = 'text' | 'texts' | 'map' | 'duration';

/** A value of another kind is refused: to ignore a `BoundIssuer` would accept every issuer. */
const isOfKind: Readonly<Record<Kind, (value: JsonValue) => boolean>> = {
  text: isScalar,
  texts: (value) => isScalar(value) || (Array.isArray(value) && value.every(isScalar)),
  map: (value) => [value].flat().every((each) => isJsonObject(each) && Object.values(each).every(isScalar)),
  duration: (value) =>
    typeof value === 'string' ? value === '' || parseGoDuration(value).ok : isScalar(value),
};

function isScalar(value: JsonValue | undefined): value is string | number {
  return typeof value === 'string' || typeof value === 'number';
}

/** Reads `Config` of an auth method. As in Consul a name that it does not know is refused, and kinds are converted. */
export class MethodConfig {
  readonly #fields: ReadonlyMap<string, JsonValue>;

  private constructor(fields: ReadonlyMap<string, JsonValue>) {
    this.#fields = fields;
  }

  static read(config: JsonObject, known: Readonly<Record<string, Kind>>): Result<MethodConfig, string> {
    const fields = new Map<string, JsonValue>();
    const strangers: string[] = [];
    for (const [given, value] of Object.entries(config)) {
      const [name, kind] =
        Object.entries(known).find(([each]) => each.toLowerCase() === given.toLowerCase()) ?? [];
      if (name === undefined || kind === undefined) strangers.push(given);
      else if (value === null) continue;
      else if (isOfKind[kind](value)) fields.set(name, value);
      else return err(`error decoding config: '${name}' has a value of the wrong type`);
    }
    if (strangers.length === 0) return ok(new MethodConfig(fields));
    return err(
      `error decoding config: 1 error(s) decoding:\n\n* '' has invalid keys: ${strangers.toSorted().join(', ')}`,
    );
  }

  text(name: string): string {
    const value = this.#fields.get(name);
    return isScalar(value) ? String(value) : '';
  }

  texts(name: string): readonly string[] {
    const value = this.#fields.get(name);
    return value === '' ? [] : [value].flat().filter(isScalar).map(String);
  }

  /** A map may come as a list of maps, which is how HCL turns into JSON. */
  map(name: string): readonly (readonly [string, string])[] {
    const entries = [this.#fields.get(name)]
      .flat()
      .filter(isJsonObject)
      .flatMap((each) => Object.entries(each));
    return entries.flatMap(([key, to]) => (isScalar(to) ? [[key, String(to)] as const] : []));
  }

  /** Seconds: of a duration as text, or of nanoseconds. 0 where there is none. */
  seconds(name: string): number {
    const value = this.#fields.get(name);
    if (typeof value === 'number') return value / 1e9;
    const parsed = typeof value === 'string' && value !== '' ? parseGoDuration(value) : undefined;
    return parsed?.ok === true ? parsed.value / 1e9 : 0;
  }
}
