import { get } from 'node:http';
import { text } from 'node:stream/consumers';

export interface Settings {
  readonly status: number;
  readonly body: string;
  /** The highest ModifyIndex, with which Micronaut waits next. */
  readonly index: number;
  readonly values: readonly string[];
}

/** Reads settings with the request of Micronaut's client. `query` is added, as in `&index=7`. */
export function readSettings(url: string, prefix: string, query = '', token?: string): Promise<Settings> {
  const headers = { accept: 'application/json', ...(token !== undefined && { 'x-consul-token': token }) };
  return new Promise((resolve, reject) => {
    get(`${url}/v1/kv/${prefix}?recurse=true${query}`, { headers, agent: false }, (response) => {
      const status = response.statusCode ?? 0;
      text(response).then((body) => {
        const entries = status === 200 ? (JSON.parse(body) as { ModifyIndex: number; Value: string }[]) : [];
        const index = Math.max(0, ...entries.map(({ ModifyIndex }) => ModifyIndex));
        return resolve({ status, body, index, values: entries.map(({ Value }) => atob(Value)) });
      }, reject);
    }).once('error', reject);
  });
}
