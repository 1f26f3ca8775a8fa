import { isSameRule, restartedMs, type RuleRef, type WindowRestart } from '../../report/evidence/window.ts';
import type { GatewayPort } from '../../ports/gateway-port.ts';
import { NewestValue } from '../../fleet/newest-value.ts';
import { calls, windowRestartsMax } from '../../calls/table.ts';
import type { ReplyOf } from '../../calls/calls.ts';

/**
 * The restarts of report windows, which every gateway stores. If two restarts are made at the same moment through different
 * gateways, one may be lost. Its gates then stay as they were.
 */
export class WindowRestarts {
  readonly #gateway: GatewayPort;
  readonly #newest: NewestValue<NonNullable<ReplyOf<typeof calls.windowRestarts>>>;
  readonly #onNew: (all: readonly WindowRestart[]) => void;

  constructor(gateway: GatewayPort, onNew: (all: readonly WindowRestart[]) => void) {
    this.#gateway = gateway;
    this.#onNew = onNew;
    this.#newest = new NewestValue(gateway, {
      key: 'windows',
      call: calls.windowRestarts,
      onNew: ({ all }) => onNew(all),
    });
  }

  /** Oldest first. */
  all(): readonly WindowRestart[] {
    return this.#newest.last()?.all ?? [];
  }

  /** When the window of a rule began; 0: with the evidence. */
  startMs(rule: RuleRef): number {
    return restartedMs(this.all(), rule);
  }

  /** `rule`: null for all rules. Returns the names of live gateways that could not be told. */
  restart(rule: RuleRef | null, reason: string): Promise<readonly string[]> {
    // The clock of the gateway that made the last restart may be ahead.
    const atMs = Math.max(this.#gateway.clock.fleetMs(), (this.#newest.last()?.atMs ?? 0) + 1);
    const all = [...this.all(), { rule, atMs, reason, by: this.#gateway.nodeName }];
    // Restarts that a later restart has replaced are only history, so they are dropped first.
    if (all.length > windowRestartsMax)
      all.splice(
        Math.max(
          0,
          all.findIndex((each) => !isInForce(each, all)),
        ),
        1,
      );
    return this.#newest.set({ atMs, all });
  }

  start(): void {
    this.#onNew(this.all());
    this.#newest.start();
  }

  stop(): void {
    this.#newest.stop();
  }
}

/** Whether the window of some rule begins with this restart. */
export function isInForce({ rule, atMs }: WindowRestart, all: readonly WindowRestart[]): boolean {
  return !all.some(
    (later) => later.atMs > atMs && (later.rule === null || (rule !== null && isSameRule(later.rule, rule))),
  );
}
