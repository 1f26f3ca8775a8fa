// The messages between the benchmark and its client in each region, over IPC. All times are milliseconds of CLOCK_MONOTONIC,
// which is the same for all processes of a machine, so that times of different clients can be compared.

/** The server that a client talks to, in its own region. */
export interface Server {
  readonly host: string;
  readonly port: number;
  /** Its reads and writes of single keys are translated: see `inApiOf`. */
  readonly isEtcd?: true;
}

/** A request that is sent again and again. `{n}` in its path and body stands for a number that counts up. */
export interface RepeatedRequest {
  readonly name: string;
  readonly method: 'GET' | 'PUT';
  readonly path: string;
  readonly body?: string;
}

/** One write, and how long it took. */
export interface Written {
  readonly startedMs: number;
  readonly tookMs: number;
}

/** What became of the requests of one name. */
export interface Outcomes {
  readonly succeeded: number;
  readonly failed: number;
  readonly tookMs: readonly number[];
  /** The first failure, as text. Empty: there was none. */
  readonly failure: string;
}

export interface Orders {
  /** Requests one after the other, in whose path `{n}` counts up. Those of the first `warmMs` are not in the answer. */
  time: {
    ask: {
      server: Server;
      method: 'GET' | 'PUT';
      path: string;
      count: number;
      pauseMs: number;
      warmMs: number;
    };
    answer: { readonly tookMs: readonly number[] };
  };
  write: { ask: { server: Server; key: string; value: string }; answer: Written };
  /** Blocking queries on a key until `unwatch`. Every new value is sent as `Seen`. */
  watch: { ask: { server: Server; key: string; query: string; watch: string }; answer: null };
  unwatch: { ask: { watch: string }; answer: null };
  /** Sends all requests each `everyMs`, for `forMs`. A request without an answer after `limitMs` has failed. */
  load: {
    ask: {
      server: Server;
      requests: readonly RepeatedRequest[];
      everyMs: number;
      forMs: number;
      limitMs: number;
    };
    answer: Readonly<Record<string, Outcomes>>;
  };
  /** Looks up the addresses of a name at a DNS server, each `everyMs`. */
  lookUp: {
    ask: { server: Server; name: string; count: number; everyMs: number; limitMs: number };
    answer: Outcomes;
  };
  /** `count` PUTs to different keys, `atOnce` at a time. None is tried again. */
  fill: {
    ask: { server: Server; prefix: string; count: number; atOnce: number; limitMs: number };
    answer: Outcomes;
  };
  /** How many keys below a prefix the server itself has. */
  count: { ask: { server: Server; prefix: string }; answer: number };
  /** A hash of the keys and values below a prefix that the server itself has. */
  digest: { ask: { server: Server; prefix: string }; answer: string };
  /** One request: by default a PUT if it has a body, else a GET. */
  ask: {
    ask: { server: Server; path: string; body?: string; method?: 'DELETE' | 'POST' };
    answer: { readonly status: number; readonly body: string };
  };
  /** Answers datagrams on `address` from now on, for `ping` of other regions. */
  echo: { ask: { address: string; port: number }; answer: null };
  /** Round trips of datagrams to another region, in milliseconds. Needs `echo` in both regions. */
  ping: { ask: { address: string; port: number; count: number }; answer: readonly number[] };
}

export type OrderName = keyof Orders;

export interface Order<N extends OrderName = OrderName> {
  readonly id: number;
  readonly name: N;
  readonly ask: Orders[N]['ask'];
}

/** A watch saw a value for the first time. */
export interface Seen {
  readonly watch: string;
  readonly value: string;
  readonly atMs: number;
}

export type ClientMessage =
  | { readonly id: number; readonly answer: unknown }
  | { readonly id: number; readonly error: string }
  | { readonly seen: Seen };
