import { takePortBlock } from '../port-block.ts';

/** Where one machine runs. */
export interface Spot {
  readonly address: string;
  /** What a command line must begin with to run there. */
  readonly enter: readonly string[];
}

/** Gives each machine an address of its own, so that all of them use the default ports. */
export interface Site {
  add(name: string): Promise<Spot>;
  close(): Promise<void>;
}

/** Addresses `127.A.B.x`, which Linux serves without any setup. No other process of the tests has the same `A.B`. */
export async function loopbackSite(): Promise<Site> {
  const lock = await takePortBlock();
  const network = `127.${lock.port(0) >> 8}.${lock.port(0) & 255}`;
  let count = 0;
  return {
    add: () => Promise.resolve({ address: `${network}.${++count}`, enter: [] }),
    close: () => lock.release(),
  };
}
