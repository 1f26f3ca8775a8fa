import { connect, type Socket } from 'node:net';
import { once } from 'node:events';
import type { Server } from './region-orders.ts';
import type { HttpRequest } from './http.ts';

export interface Answer {
  readonly status: number;
  readonly body: string;
}

/**
 * An HTTP/1.1 client with one connection and one request at a time. Node's own client takes a third of a millisecond for a
 * request after a pause, which would be added to the time of the server.
 */
export class WireClient {
  readonly #host: string;
  readonly #socket: Socket;
  #received = '';
  #waiting: { resolve: (answer: Answer) => void; reject: (error: Error) => void } | undefined;

  private constructor(host: string, socket: Socket) {
    this.#host = host;
    this.#socket = socket;
    socket.setNoDelay(true);
    socket.setEncoding('latin1');
    socket.on('data', (text: string) => this.#take(text));
    socket.on('error', (error) => this.#fail(error));
    socket.on('close', () => this.#fail(new Error('the server closed the connection')));
  }

  static async open({ host, port }: Server): Promise<WireClient> {
    const socket = connect(port, host);
    await once(socket, 'connect');
    return new WireClient(`${host}:${port}`, socket);
  }

  put(path: string, body: string): Promise<Answer> {
    return this.send({ method: 'PUT', path, body });
  }

  get(path: string): Promise<Answer> {
    return this.send({ path });
  }

  /** The body must be ASCII. */
  send({ method = 'GET', path, body = '' }: HttpRequest): Promise<Answer> {
    const length = method === 'GET' ? '' : `Content-Length: ${body.length}\r\n`;
    return this.#ask(`${method} ${path} HTTP/1.1\r\nHost: ${this.#host}\r\n${length}\r\n${body}`);
  }

  close(): void {
    this.#socket.destroy();
  }

  #ask(message: string): Promise<Answer> {
    if (this.#socket.destroyed) return Promise.reject(new Error('the connection is closed'));
    return new Promise((resolve, reject) => {
      this.#waiting = { resolve, reject };
      this.#socket.write(message);
    });
  }

  #take(text: string): void {
    this.#received += text;
    const headEnd = this.#received.indexOf('\r\n\r\n');
    if (headEnd < 0) return;
    const head = this.#received.slice(0, headEnd);
    const length = /\r\nContent-Length: *(\d+)/i.exec(head)?.[1];
    if (length === undefined) {
      this.#fail(new Error('an answer without Content-Length'));
      return;
    }
    const bodyStart = headEnd + 4;
    if (this.#received.length < bodyStart + Number(length)) return;
    const body = this.#received.slice(bodyStart, bodyStart + Number(length));
    const waiting = this.#waiting;
    this.#received = '';
    this.#waiting = undefined;
    waiting?.resolve({ status: Number(head.slice(9, 12)), body });
  }

  #fail(error: Error): void {
    this.#waiting?.reject(error);
    this.#waiting = undefined;
  }
}
