import { CoordinateClient, coordinateSeconds, isCoordinate, type Coordinate } from './coordinates.ts';

/** Smoothed round trip and its variation, milliseconds (RFC 6298 §2). */
export interface RoundTrip {
  readonly smoothedMs: number;
  readonly variationMs: number;
}

function smoothed(known: RoundTrip | undefined, rttMs: number): RoundTrip {
  if (known === undefined) return { smoothedMs: rttMs, variationMs: rttMs / 2 };
  const { smoothedMs, variationMs } = known;
  return {
    smoothedMs: smoothedMs + (rttMs - smoothedMs) / 8,
    variationMs: variationMs + (Math.abs(rttMs - smoothedMs) - variationMs) / 4,
  };
}

/** Round trips to the other members: measured for those that were probed, estimated by coordinates for the rest. */
export class RoundTrips {
  readonly #client: CoordinateClient;
  readonly #measured = new Map<string, RoundTrip>();
  readonly #coordinates = new Map<string, Coordinate>();
  /** Coordinates and measurements that were impossible and therefore ignored. */
  rejected = 0;

  constructor(random: () => number) {
    this.#client = new CoordinateClient(random);
  }

  /** The network coordinate of this member. */
  get coordinate(): Coordinate {
    return this.#client.coordinate;
  }

  get resets(): number {
    return this.#client.resets;
  }

  /** Takes a measured round trip; `coordinate` is the one that the other member sent along. */
  measure(id: string, rttMs: number, coordinate: Coordinate | null): void {
    if (rttMs < 0) return;
    this.#measured.set(id, smoothed(this.#measured.get(id), rttMs));
    if (coordinate !== null && !this.#client.measured(id, coordinate, rttMs / 1000)) this.rejected += 1;
  }

  learnCoordinate(id: string, coordinate: Coordinate | null): void {
    if (coordinate === null) return;
    if (isCoordinate(coordinate)) this.#coordinates.set(id, coordinate);
    else this.rejected += 1;
  }

  forget(id: string): void {
    this.#measured.delete(id);
    this.#coordinates.delete(id);
    this.#client.forget(id);
  }

  coordinateOf(id: string): Coordinate | undefined {
    return this.#coordinates.get(id);
  }

  measured(id: string): RoundTrip | undefined {
    return this.#measured.get(id);
  }

  estimatedMs(id: string): number | undefined {
    const coordinate = this.#coordinates.get(id);
    return coordinate === undefined ? undefined : coordinateSeconds(this.coordinate, coordinate) * 1000;
  }

  /** Measured, else estimated. */
  ms(id: string): number | undefined {
    return this.#measured.get(id)?.smoothedMs ?? this.estimatedMs(id);
  }

  /** Between two other members, estimated. */
  betweenMs(a: string, b: string): number | undefined {
    const from = this.#coordinates.get(a);
    const to = this.#coordinates.get(b);
    return from === undefined || to === undefined ? undefined : coordinateSeconds(from, to) * 1000;
  }
}
