import { existsSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { AgentConfig } from '../../../compat/config/agent-config.ts';
import { replaceFile } from '../../../src/io/host/replace-file.ts';
import { swapStates, type SwapState } from '../../ports/swapped-server.ts';
import { textOf } from '../processes.ts';
import { asOwner } from '../user.ts';

/** The state of a server's swap, in the gateway's data directory. A command asks for a move there, and the gateway completes it. */
export class SwapRecord {
  readonly #directory: string;
  readonly file: string;
  #last: SwapState | undefined;

  constructor({ dataDir = '' }: AgentConfig) {
    this.#directory = dataDir;
    this.file = join(dataDir, 'swap-state');
  }

  /** Undefined: the gateway has never run. A read that fails, as for lack of file descriptors, changes nothing. */
  read(): SwapState | undefined {
    const text = textOf(this.file).trim();
    return (this.#last = swapStates.find((state) => state === text) ?? this.#last);
  }

  get ageMs(): number {
    return Date.now() - (statSync(this.file, { throwIfNoEntry: false })?.mtimeMs ?? 0);
  }

  write(state: SwapState): void {
    this.#replace(this.file, `${state}\n`);
    this.#last = state;
  }

  /** The sessions of the server's node before Consul's restart, each as a line. A later command may complete the move. */
  get sessions(): readonly string[] {
    return textOf(`${this.file}-sessions`).split('\n').filter(Boolean);
  }

  set sessions(lines: readonly string[]) {
    this.#replace(`${this.file}-sessions`, lines.join('\n'));
  }

  /** Whether the running gateway has no datacenter, and Consul is not there to give it one. */
  get isWaiting(): boolean {
    return existsSync(`${this.file}-waits`);
  }

  set isWaiting(isSo: boolean) {
    this.#flag(`${this.file}-waits`, isSo);
  }

  /** Whether an operator has asked that gateway to found a datacenter. The request is lost with the disk, as it must be. */
  get asksToFound(): boolean {
    return existsSync(`${this.file}-founds`);
  }

  set asksToFound(isSo: boolean) {
    this.#flag(`${this.file}-founds`, isSo);
  }

  /** Tells `swap -finish` and deploy/ansible/swap.yml that Consul can be turned off. */
  get isConsulUnneeded(): boolean {
    return existsSync(`${this.file}-unneeded`);
  }

  set isConsulUnneeded(isSo: boolean) {
    this.#flag(`${this.file}-unneeded`, isSo);
  }

  /** Whether the gateways own keys or the catalog, as this gateway last knew it. */
  get ownsData(): boolean {
    return existsSync(`${this.file}-owns-data`);
  }

  set ownsData(isSo: boolean) {
    this.#flag(`${this.file}-owns-data`, isSo);
  }

  /** Whether a gateway without data has learned from the others that Consul owns all keys and the catalog. */
  get doesConsulOwnData(): boolean {
    return existsSync(`${this.file}-consul-owns-data`);
  }

  set doesConsulOwnData(isSo: boolean) {
    this.#flag(`${this.file}-consul-owns-data`, isSo);
  }

  /** In a container: tells the script of `migrate init` that it may stop the next server (daemon/swap/readiness.ts). */
  set isReady(isSo: boolean) {
    this.#flag(`${this.file}-ready`, isSo);
  }

  /** In a container: the settings for quick elections that Consul gets behind the gateway. Often empty. */
  get electionHcl(): string {
    return textOf(`${this.file}-election`);
  }

  set electionHcl(text: string) {
    this.#replace(`${this.file}-election`, text);
  }

  #flag(file: string, isSet: boolean): void {
    if (isSet === existsSync(file)) return;
    if (isSet) this.#replace(file, '');
    else rmSync(file, { force: true });
  }

  #replace(file: string, text: string): void {
    // The command and the gateway both record that Consul has its ports again, at about the same time.
    asOwner(statSync(this.#directory), () => replaceFile(file, text, `${file}.${process.pid}.new`));
  }
}
