import type { Propose } from '../../src/state/command.ts';
import { coordinateSet, type Coordinate } from '../../src/state/catalog/coordinates.ts';
import type { ReadView } from '../../src/state/store.ts';
import type { FleetPort } from '../fleet/fleet-port.ts';
import type { RunnerPorts } from '../checks/runner-ports.ts';

export interface OwnCoordinateOptions {
  readonly node: string;
  readonly fleet: Pick<FleetPort, 'coordinate'>;
  readonly view: ReadView;
  readonly propose: Propose;
  readonly ports: Pick<RunnerPorts, 'setTimer'>;
}

/** How often the coordinate is checked. Consul's agents send theirs every 15 s, changed or not. */
const intervalMs = 20_000;

/** Changes below this are ignored: in seconds, and as a part of the distance from the origin. The values are estimates. */
const movedSecondsMin = 0.0002;
const movedPartMin = 0.1;

/**
 * Writes this gateway's coordinate to the catalog when it has changed noticeably. Each write goes to all gateways,
 * so a stable fleet should write none.
 */
export class OwnCoordinate {
  readonly #options: OwnCoordinateOptions;
  #cancel: (() => void) | undefined;

  constructor(options: OwnCoordinateOptions) {
    this.#options = options;
  }

  start(): void {
    this.#cancel = this.#options.ports.setTimer(intervalMs, () => {
      this.start();
      this.#look();
    });
  }

  stop(): void {
    this.#cancel?.();
    this.#cancel = undefined;
  }

  #look(): void {
    const { node, fleet, view, propose } = this.#options;
    const now = fleet.coordinate();
    if (now === undefined) return;
    const existing = coordinateSet(view, node).get('');
    if (existing !== undefined && !movedNoticeably(existing, now)) return;
    const { vec, error, adjustment, height } = now;
    const coordinate = { node, segment: '', vec, error, adjustment, height };
    // A local command, because the node is this gateway's own. A failed write is repeated with the next change.
    propose(
      { kind: 'local', puts: [], deletes: [], catalog: [{ kind: 'coordinate-update', coordinate }] },
      () => undefined,
    );
  }
}

/** Whether the coordinate or its error has changed noticeably. */
export function movedNoticeably(existing: Coordinate, now: Coordinate): boolean {
  const way =
    distance(existing.vec, now.vec) +
    Math.abs(existing.height - now.height) +
    Math.abs(existing.adjustment - now.adjustment);
  const fromOrigin = distance(now.vec, []) + now.height;
  if (way > Math.max(movedSecondsMin, movedPartMin * fromOrigin)) return true;
  return now.error > 2 * existing.error || existing.error > 2 * now.error;
}

function distance(a: readonly number[], b: readonly number[]): number {
  return Math.hypot(...a.map((value, i) => value - (b[i] ?? 0)));
}
