// Requests to Consul's HTTP API, with the time that each answer took.

export interface Answer {
  readonly status: number;
  readonly text: string;
  /** From the request until the whole answer was there. */
  readonly ms: number;
}

/** The token of whoever runs the demo, which its commands send as well; '': the source has no ACLs. */
export const operatorToken = (): string => process.env['CONSUL_HTTP_TOKEN'] ?? '';

export function headersWith(token: string): Readonly<Record<string, string>> {
  return token === '' ? {} : { 'X-Consul-Token': token };
}

export async function ask(
  method: 'GET' | 'PUT' | 'DELETE',
  url: string,
  body?: string,
  token = operatorToken(),
): Promise<Answer> {
  const startMs = performance.now();
  const headers = headersWith(token);
  const response = await fetch(url, { method, headers, ...(body === undefined ? {} : { body }) });
  const text = await response.text();
  return { status: response.status, text: text.trim(), ms: performance.now() - startMs };
}

export async function askJson<T>(url: string): Promise<T> {
  const { status, text } = await ask('GET', url);
  if (status !== 200) throw new Error(`GET ${url}: ${status} ${text}`);
  return JSON.parse(text) as T;
}

/** A value, or undefined where the key is not there. */
export async function readKey(url: string, key: string): Promise<string | undefined> {
  const { status, text } = await ask('GET', `${url}/v1/kv/${key}?raw`);
  return status === 200 ? text : undefined;
}

export async function writeKey(url: string, key: string, value: string): Promise<Answer> {
  return ask('PUT', `${url}/v1/kv/${key}`, value);
}

/** Resolves once `look` answers true: to the milliseconds that it took, or undefined after `msMax`. */
export async function until(look: () => Promise<boolean>, msMax: number): Promise<number | undefined> {
  const startMs = performance.now();
  while (performance.now() - startMs < msMax) {
    if (await look().catch(() => false)) return performance.now() - startMs;
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
  return undefined;
}

export function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[Math.floor(values.length / 2)] ?? Number.NaN;
}
