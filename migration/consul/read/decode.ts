import { isJsonObject, parseJson, type JsonObject, type JsonValue } from '../../../compat/wire/go-json.ts';
import { err, ok, type Result } from '../../../src/kernel/result.ts';
import type { CatalogEntry } from './consul-reader.ts';

/** Decoders of Consul's responses. Errors are one line that names the field. */

export function decodeNames(text: string): Result<readonly string[], string> {
  const json = parseJson(text);
  if (!json.ok) return err(json.error);
  const names = json.value;
  if (!Array.isArray(names) || !names.every((name): name is string => typeof name === 'string')) {
    return err('expected an array of strings');
  }
  return ok(names);
}

export function decodeObjects(text: string): Result<readonly JsonObject[], string> {
  const json = parseJson(text);
  if (!json.ok) return err(json.error);
  const list = json.value ?? [];
  if (!Array.isArray(list) || !list.every((item): item is JsonObject => isJsonObject(item))) {
    return err('expected an array of objects');
  }
  return ok(list);
}

export function decodeObject(text: string): Result<JsonObject | null, string> {
  const json = parseJson(text);
  if (!json.ok) return err(json.error);
  if (json.value !== null && !isJsonObject(json.value)) return err('expected an object');
  return ok(json.value);
}

export function decodeCatalogEntry(object: JsonObject, what: string): Result<CatalogEntry, string> {
  const createIndex = index(object['CreateIndex']);
  const modifyIndex = index(object['ModifyIndex']);
  if (createIndex === null || modifyIndex === null)
    return err(`${what}: CreateIndex or ModifyIndex is no index`);
  return ok({ createIndex, modifyIndex, raw: object });
}

/** An index stays a number: beyond 2^53 it could not be ordered, and no Consul gets there. */
function index(value: JsonValue | undefined): number | null {
  if (value === undefined || value === null) return 0;
  return typeof value === 'number' && Number.isSafeInteger(value) && value >= 0 ? value : null;
}

/** A field that is a string; '' where it is none. */
export function stringOf(object: JsonObject, name: string): string {
  const value = object[name];
  return typeof value === 'string' ? value : '';
}
