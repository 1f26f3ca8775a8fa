import { ask, askJson, until } from './requests.ts';
import { capture, grapevine, show } from './processes.ts';
import { check, say, sayCommand } from './terminal.ts';

const base = '/v1/grapevine/migration';
const greenMsMax = 60_000;

interface Gate {
  readonly name: string;
  readonly state: string;
  readonly detail: string;
}

/** Moves one prefix by the command line, at one gateway. */
export class Operator {
  readonly #url: string;
  readonly #prefix: string;

  constructor(url: string, prefix: string) {
    this.#url = url;
    this.#prefix = prefix;
  }

  /** Runs a command of grapevine. `codes`: the exit codes that are no failure of the demo. */
  async run(args: readonly string[], codes: readonly number[] = [0]): Promise<void> {
    const code = await show(grapevine, this.#withAddress(args));
    if (!codes.includes(code)) check(false, `it ended with exit code ${code}`);
  }

  /** Makes one step. */
  async step(phase: string, flags: readonly string[] = []): Promise<void> {
    await this.run(['migrate', 'phase', this.#prefix, phase, ...flags]);
  }

  /** Waits for the gates of a step, as an operator does before making it. `evidence`: as the flag. */
  async untilGreen(phase: string, evidence?: string): Promise<void> {
    let red = '';
    const green = await until(async () => {
      const gates = (await this.#gates(phase, evidence)).filter((gate) => gate.state !== 'green');
      red = gates.map(({ name, detail }) => `${name}: ${detail}`).join('; ');
      return red === '';
    }, greenMsMax);
    if (green === undefined) check(false, `the gates of ${phase} do not open: ${red}`);
  }

  async #gates(phase: string, evidence: string | undefined): Promise<readonly Gate[]> {
    const order = JSON.stringify({ prefix: this.#prefix, phase, evidence, dryRun: true });
    const { status, text } = await ask('PUT', `${this.#url}${base}/step`, order);
    if (status !== 200) throw new Error(text);
    return (JSON.parse(text) as { readonly gates: readonly Gate[] }).gates;
  }

  /** Compares the prefix until both sides are equal, for `msMax` at most. */
  async verify(msMax: number): Promise<void> {
    const args = ['migrate', 'verify', this.#prefix];
    let text = '';
    const equal = await until(async () => {
      const { code, output } = await capture(grapevine, this.#withAddress(args));
      text = output;
      return code === 0;
    }, msMax);
    sayCommand(['grapevine', ...args].join(' '));
    check(equal !== undefined, text);
  }

  async rehearse(): Promise<void> {
    const args = this.#withAddress(['migrate', 'rehearse']);
    if ((await show(grapevine, args)) === 0) return;
    say('An operator would try again: on a busy machine a hold may take too long, and the rehearsal fails.');
    const code = await show(grapevine, args);
    if (code !== 0) check(false, `the rehearsal ended with exit code ${code}`);
  }

  /** The node name of the gateway that copies; null: there is none. */
  async copier(): Promise<string | null> {
    return (await askJson<{ readonly runner: string | null }>(`${this.#url}${base}/status`)).runner;
  }

  #withAddress(args: readonly string[]): readonly string[] {
    return [...args, `-http-addr=${this.#url}`];
  }
}
