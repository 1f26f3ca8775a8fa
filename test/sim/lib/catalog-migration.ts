import type { StepReport } from '../../../migration/steps/step-coordinator.ts';
import { servicesOfNode } from '../../../src/state/catalog/catalog.ts';
import { authorityOf, phases, type Phase, type PhaseRule } from '../../../src/state/migration/phases.ts';
import { phaseRules, PhaseTable } from '../../../src/state/migration/rules.ts';
import type { ReadView } from '../../../src/state/store.ts';
import { decodeValue, type ServiceValue } from '../../../src/state/values.ts';
import type { Fleet } from './fleet.ts';
import type { SimGateway } from './gateway.ts';
import { openGates } from './gates.ts';
import type { Rng } from './rng.ts';
import { mostGates } from '../../support/skips.ts';

const thinkMs = 300;
/** After this time without a response, a client goes on. */
const patienceMs = 5000;

/**
 * The migration of the catalog. An operator takes it to `cutover` and back, while a client at each gateway registers and
 * deregisters a service on nodes of its own. In the end both sides must have what was acknowledged last for each node.
 */
export class CatalogMigration {
  readonly #fleet: Fleet;
  readonly #rng: Rng;
  /** By node: the tag of its service; null: it has none. A node is missing while the outcome of a request is unknown. */
  readonly #acknowledged = new Map<string, string | null>();
  #nodes = 0;
  #isRunning = false;

  constructor(fleet: Fleet, rng: Rng) {
    this.#fleet = fleet;
    this.#rng = rng;
  }

  phaseOf(gateway: SimGateway): Phase {
    return ruleOf(gateway)?.phase ?? 'passthrough';
  }

  begin(): void {
    this.#isRunning = true;
    for (const gateway of this.#fleet.gateways) this.#runClient(gateway, this.#rng.split(gateway.name));
  }

  stop(): void {
    this.#isRunning = false;
  }

  /** Orders the next step, if its gates are green. No gateway is left out, because that one could still register at Consul. */
  step(asked: SimGateway, next: () => void): void {
    const { migration } = this.#fleet;
    const process = migration.process(asked);
    const from = this.phaseOf(asked);
    const phase = from === 'cutover' ? 'local-reads' : phases[phases.indexOf(from) + 1];
    const order = { kind: 'catalog', prefix: '', phase, reason: 'simulated' };
    const end = (what: string, why: unknown): void => {
      migration.count(`catalog ${what}`);
      this.#fleet.log(`catalog ${from} -> ${phase}: ${what}: ${JSON.stringify(why).slice(0, 400)}`);
      next();
    };
    process?.order('step', { ...order, dryRun: true }, (status, body) => {
      if (status !== 200) return end('refused', body);
      const open = openGates(body as StepReport);
      if (open.length > 0) return end('blocked', open);
      return process.order('step', { ...order, skip: mostGates }, (code, answer) => {
        if (code !== 200) return end('refused', answer);
        const { result, message } = answer as StepReport;
        const made = from === 'cutover' ? 'rollback' : `${phase}`;
        return end(result === 'done' || result === 'waiting' ? made : result, message);
      });
    });
  }

  /** Sets the service of a node as a client does; null deregisters it. `done` learns whether the outcome is certain. */
  write(gateway: SimGateway, node: string, tag: string | null, done: (isCertain: boolean) => void): void {
    const { migration } = this.#fleet;
    const body =
      tag === null
        ? { Node: node, ServiceID: 'web' }
        : { Node: node, Address: '192.0.2.7', Service: { ID: 'web', Service: 'web', Tags: [tag] } };
    const path = `/v1/catalog/${tag === null ? 'deregister' : 'register'}`;
    this.#acknowledged.delete(node);
    migration.process(gateway)?.request('PUT', path, JSON.stringify(body), ({ status }) => {
      migration.count(`registration ${status}`);
      const isCertain = status === 200 && !this.#hasMissedCutover(gateway);
      if (isCertain) this.#acknowledged.set(node, tag);
      done(isCertain);
    });
  }

  /** Why a side lacks what was acknowledged; undefined: neither does. */
  difference(gateway: SimGateway): string | undefined {
    const phase = this.phaseOf(gateway);
    for (const [node, tag] of this.#acknowledged) {
      const atConsul = tagOf(this.#fleet.migration.source.view, node);
      const atGateway = phase === 'passthrough' ? tag : tagOf(gateway.store, node);
      if (atConsul !== tag || atGateway !== tag)
        return `${node} was registered with ${tag}; in phase ${phase} Consul has ${atConsul}, the gateways ${atGateway}`;
    }
    return undefined;
  }

  /** Consul cannot refuse the registration of a gateway that has missed a cutover, as docs/migration.md says. */
  #hasMissedCutover(gateway: SimGateway): boolean {
    const step = ruleOf(gateway)?.step ?? 0;
    return (
      authorityOf(this.phaseOf(gateway)) === 'source' &&
      this.#fleet.gateways.some(
        (other) => this.phaseOf(other) === 'cutover' && (ruleOf(other)?.step ?? 0) > step,
      )
    );
  }

  #runClient(gateway: SimGateway, rng: Rng): void {
    // A request whose outcome is unknown may still be applied at any time, so its node is never used again.
    let usable: string | undefined;
    this.#repeat(rng, (next) => {
      const isNew = usable === undefined || rng.chance(0.3);
      const node = isNew || usable === undefined ? `external-${++this.#nodes}` : usable;
      const tag = !isNew && rng.chance(0.4) ? null : this.#fleet.migration.clients.value();
      usable = undefined;
      if (this.#fleet.migration.process(gateway) === undefined) return next();
      return this.write(gateway, node, tag, (isCertain) => {
        if (isCertain) usable = node;
        next();
      });
    });
  }

  /** Runs `work` again after it has called `next`, or after `patienceMs`. */
  #repeat(rng: Rng, work: (next: () => void) => void): void {
    const { queue } = this.#fleet;
    queue.after(rng.exponential(thinkMs), () => {
      if (!this.#isRunning) return;
      let isNext = false;
      const next = (): void => {
        if (!isNext) this.#repeat(rng, work);
        isNext = true;
      };
      queue.after(patienceMs, next);
      work(next);
    });
  }
}

function ruleOf(gateway: SimGateway): PhaseRule | undefined {
  return new PhaseTable(phaseRules(gateway.store)).get('catalog', '');
}

/** The tag of a node's service; null: the node has no service. */
export function tagOf(view: ReadView, node: string): string | null {
  const [row] = servicesOfNode(view, node);
  return row?.value ? (decodeValue<ServiceValue>(row.value).tags?.[0] ?? '') : null;
}
