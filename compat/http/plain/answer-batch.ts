/** A connection with responses that wait for the batch. */
export interface Unsent {
  flush(): void;
}

/**
 * Sends the responses to the requests of one turn of the event loop together, once all of these were read. A client that the first
 * response wakes then finds the others there too: waking it for each of them takes longer than making them.
 */
export class AnswerBatch {
  #pending: Unsent[] = [];
  #isDue = false;

  /** Call it before a request is served. So what can be answered at once never waits for the commit of this turn's writes. */
  begin(): void {
    if (this.#isDue) return;
    this.#isDue = true;
    setImmediate(this.#send);
  }

  add(connection: Unsent): void {
    this.#pending.push(connection);
    if (this.#isDue) return;
    // Not a request but a commit or a timer makes these responses.
    this.#isDue = true;
    void resolved.then(this.#send);
  }

  readonly #send = (): void => {
    const pending = this.#pending;
    this.#pending = [];
    this.#isDue = false;
    for (const connection of pending) connection.flush();
  };
}

const resolved = Promise.resolve();
