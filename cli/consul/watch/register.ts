import { setTimeout } from 'node:timers/promises';
import type { Command } from 'commander';
import { renderJson, type JsonValue } from '../../../compat/wire/go-json.ts';
import { CommandFailure, Misuse, during } from '../../../compat/client/failure.ts';
import { printFailure } from '../../../compat/client/hints.ts';
import { boolFlag, boolTextFlag, listFlag, textFlag } from '../../../compat/client/flags.ts';
import { jsonOf, unexpected, type Api } from '../../../compat/client/api.ts';
import { startChild, type Child } from '../child.ts';
import { addConsulCommand } from '../command.ts';
import { viewOf, watchTypes, type View, type WatchFlags } from './views.ts';
import { isSameAcrossStep, type Watched } from '../../../compat/watch/across-step.ts';

export function registerWatch(program: Command): void {
  addConsulCommand<WatchFlags>(program, 'watch', {
    summary: 'Run a command whenever something changes',
    description:
      'Runs the command with the present data as JSON on its stdin, and again after every change, until it is ended.\n' +
      'Without a command it prints the data and ends.',
    operands: '[COMMAND...]',
    asks: 'datacenter',
    flags: [
      textFlag('filter', 'expression', 'For -type=services, nodes, service and checks: only what matches.'),
      textFlag('key', 'key', 'For -type=key.'),
      textFlag('name', 'name', 'For -type=event: only events of this name.'),
      boolTextFlag('passingonly', 'For -type=service: only healthy instances.'),
      textFlag('prefix', 'prefix', 'For -type=keyprefix.'),
      textFlag('service', 'name', 'For -type=service and -type=checks.'),
      boolFlag('shell', 'Hand the command to a shell. On unless turned off.'),
      textFlag('state', 'state', 'For -type=checks: passing, warning or critical.'),
      listFlag('tag', 'tag', 'For -type=service: only instances with this tag.'),
      textFlag('type', 'type', `What to watch: ${watchTypes.join(', ')}.`),
    ],
    after: `The command finds the index of the data in $CONSUL_INDEX. SIGINT and SIGTERM reach it too, and end the watch.

Example:
  $ grapevine watch -type=service -service=web ./write-proxy-config

Exit codes: 0 printed, or ended by a signal; 1 the command failed, or there was nothing to ask.`,
    run: async ({ flags, operands, api: open }) => {
      if ((flags.type ?? '') === '') throw new Misuse('Watch type must be specified');
      const view = viewOf(flags);
      const api = open();
      await during('Error querying Consul agent', api.json('GET', '/v1/status/leader'));
      const changes = new Changes(api, view);
      if (operands.length === 0) {
        console.log(renderJson((await changes.next()).data, 4));
        return 0;
      }
      return runOnChanges(changes, operands, flags.shell !== false);
    },
  });
}

async function runOnChanges(changes: Changes, command: readonly string[], shell: boolean): Promise<number> {
  let child: Child | undefined;
  const ended = new Promise<0>((resolve) => {
    for (const signal of ['SIGINT', 'SIGTERM'] as const) {
      process.once(signal, () => {
        child?.signal(signal);
        child?.leave();
        changes.end();
        resolve(0);
      });
    }
  });
  const work = async (): Promise<0> => {
    for (;;) {
      const { index, data } = await changes.next();
      child = await startChild({
        command,
        shell,
        env: { CONSUL_INDEX: index },
        stdin: { text: `${renderJson(data)}\n` },
      });
      const failure = await child.failure;
      child = undefined;
      if (failure !== undefined) throw new CommandFailure(`Error executing handler: ${failure}`);
    }
  };
  return Promise.race([ended, work()]);
}

const retryMsMax = 180_000;

/** The data of a view, each time that it has changed. */
class Changes {
  readonly #api: Api;
  readonly #view: View;
  readonly #ended = new AbortController();
  #index = '0';
  /** The last response, as text and as data. */
  #answer: string | undefined;
  #before: Watched | undefined;

  constructor(api: Api, view: View) {
    this.#api = api;
    this.#view = view;
  }

  end(): void {
    this.#ended.abort();
  }

  /** Waits for the next change. After a failure it asks again; it never ends by itself. */
  async next(): Promise<{ readonly index: string; readonly data: JsonValue }> {
    for (let failures = 0; ;) {
      try {
        const data = await this.#ask();
        failures = 0;
        if (data !== undefined) return { index: this.#index, data };
      } catch (error) {
        if (!(error instanceof CommandFailure) || this.#ended.signal.aborted) throw error;
        failures += 1;
        const ms = Math.min(5000 * failures ** 2, retryMsMax);
        printFailure(`${error.message}, retry in ${ms / 1000}s`);
        await setTimeout(ms, undefined, { signal: this.#ended.signal });
      }
    }
  }

  /** Undefined: nothing has changed. */
  async #ask(): Promise<JsonValue | undefined> {
    const { status, headers, body } = await this.#api.ask('GET', this.#view.path, {
      query: { ...this.#view.query, ...(this.#index === '0' ? {} : { index: this.#index }) },
      signal: this.#ended.signal,
    });
    if (status !== 200 && status !== 404) {
      throw unexpected(status, body);
    }
    const index = String(headers['x-consul-index'] ?? '0');
    if (index === this.#index) return undefined;
    // An index that goes back says that the server began again.
    this.#index = BigInt(index) < BigInt(this.#index) ? '0' : index;
    const answer = status === 404 ? 'null' : body.toString();
    if (answer === this.#answer) return undefined;
    this.#answer = answer;
    const before = this.#before;
    this.#before = { index, data: status === 404 ? null : jsonOf<JsonValue>(body) };
    if (before !== undefined && (await isSameAcrossStep(before, this.#before))) return undefined;
    return this.#view.shown(this.#before.data, before?.data);
  }
}
