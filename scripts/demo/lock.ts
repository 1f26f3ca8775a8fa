import { setTimeout as sleep } from 'node:timers/promises';
import { ask, askJson } from './requests.ts';

const everyMs = 500;

/** A lock that one session holds and renews for as long as the demo runs, while a second one keeps asking for it. */
export class HeldLock {
  /** Where both send their requests: to the first that responds. */
  urls: readonly string[];
  /** How often the rival was refused, and how often it got the lock. */
  readonly rival = { refused: 0, granted: 0 };
  readonly #key: string;
  readonly #sessions: readonly [holder: string, rival: string];
  #isRunning = true;
  readonly #loop: Promise<void>;

  private constructor(url: string, key: string, sessions: readonly [string, string]) {
    this.urls = [url];
    this.#key = key;
    this.#sessions = sessions;
    this.#loop = this.#run();
  }

  static async take(url: string, key: string): Promise<HeldLock> {
    const create = async (Name: string): Promise<string> => {
      const { text } = await ask('PUT', `${url}/v1/session/create`, JSON.stringify({ Name, TTL: '30s' }));
      return (JSON.parse(text) as { readonly ID: string }).ID;
    };
    const [holder, rival] = await Promise.all([create('billing-1'), create('billing-2')]);
    const { text } = await ask('PUT', `${url}/v1/kv/${key}?acquire=${holder}`, 'billing-1');
    if (text !== 'true') throw new Error(`the lock ${key} was not granted: ${text}`);
    return new HeldLock(url, key, [holder, rival]);
  }

  /** Whether the first session has held it without a break, as the gateway or server at `url` shows it. */
  async isUnbroken(url: string): Promise<boolean> {
    const [entry] = await askJson<readonly { readonly Session?: string; readonly LockIndex: number }[]>(
      `${url}/v1/kv/${this.#key}?consistent`,
    );
    return entry?.Session === this.#sessions[0] && entry.LockIndex === 1 && this.rival.granted === 0;
  }

  async stop(): Promise<void> {
    this.#isRunning = false;
    await this.#loop;
  }

  async #run(): Promise<void> {
    while (this.#isRunning) {
      const [url = '', ...others] = this.urls;
      try {
        await Promise.all(this.#sessions.map((id) => ask('PUT', `${url}/v1/session/renew/${id}`)));
        const { text } = await ask(
          'PUT',
          `${url}/v1/kv/${this.#key}?acquire=${this.#sessions[1]}`,
          'billing-2',
        );
        if (text === 'true') this.rival.granted += 1;
        if (text === 'false') this.rival.refused += 1;
      } catch {
        this.urls = [...others, url];
      }
      await sleep(everyMs);
    }
  }
}
