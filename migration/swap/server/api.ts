import type { z } from 'zod';
import type { ClientFlags } from '../../../compat/client/client-flags.ts';
import { openClient, type GatewayClient } from '../../../compat/client/http-client.ts';
import { StartupError } from '../../../src/kernel/startup-error.ts';
import type { Consul } from '../../consul/consul.ts';

const answerMsMax = 15_000;

/** Consul or a gateway, as `migrate init` and the swap of a server ask them. */
export class Api implements Pick<Consul, 'ask'> {
  readonly #client: GatewayClient;

  /** @throws StartupError if the flags cannot be used */
  constructor(flags: ClientFlags, env: NodeJS.ProcessEnv = {}) {
    const client = openClient(flags, env, 'migration');
    if (!client.ok) throw new StartupError(client.error);
    this.#client = client.value;
  }

  readonly ask: Consul['ask'] = async ({ method, path, body }) => {
    const sent = typeof body === 'string' ? body : undefined;
    const answer = await this.#client.request(method, path, sent, AbortSignal.timeout(answerMsMax));
    if (!answer.ok) return { kind: 'unknown', why: answer.error };
    return { kind: 'answer', ...answer.value, header: (name) => answer.value.headers[name]?.toString() };
  };

  /** Has this server of Consul write a Raft snapshot into its own data directory. Returns the failure, if there is one. */
  async requestSnapshot(): Promise<string | undefined> {
    const answer = await this.#client.open(
      'GET',
      '/v1/snapshot?stale',
      undefined,
      AbortSignal.timeout(answerMsMax),
    );
    if (!answer.ok) return answer.error;
    // The snapshot is on disk before the response begins. Its copy can be large, and has all secrets.
    answer.value.destroy();
    const { statusCode, statusMessage } = answer.value;
    return statusCode === 200 ? undefined : `Consul responds ${statusCode} ${statusMessage}`;
  }

  /** A GET, or with `content` a PUT. @throws StartupError */
  async json<T>(path: string, form: Pick<z.ZodType<T>, 'parse'>, content?: object): Promise<T> {
    const answer = await this.ask(
      content === undefined
        ? { method: 'GET', path }
        : { method: 'PUT', path, body: JSON.stringify(content) },
    );
    if (answer.kind !== 'answer') throw new StartupError(answer.why);
    const [where, text] = [this.#client.target.shown + path, answer.body.toString()];
    if (answer.status !== 200)
      throw new StartupError(`${where} responds ${answer.status} ${text.slice(0, 300).trim()}`);
    try {
      return form.parse(JSON.parse(text));
    } catch {
      // The body may hold secrets, and is not shown.
      throw new StartupError(`${where} does not respond as Consul does`);
    }
  }
}
