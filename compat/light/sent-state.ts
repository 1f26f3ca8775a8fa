import { isDeepStrictEqual } from 'node:util';
import { jsonBytes, type HostChanges, type HostState, type SentCheck } from './protocol.ts';

/** Outputs fill a request up to this size. The rest follows in the next requests. */
const partBytes = 512 * 1024;
/** A longer output is cut. With all of its characters escaped it still fits into a request. */
const outputLengthMax = 512 * 1024;

const deferredText = 'The output is not published yet: /v1/agent/checks on this host has it';
const cutText = '\n... cut: /v1/agent/checks on this host has the whole output';

/** What an agent has sent during its attachment. Statuses always go at once, and outputs as far as there is room. */
export class SentState {
  #services = new Map<string, HostState['services'][number]>();
  #checks = new Map<string, SentCheck>();
  #hasDeferred = false;

  /** Whether some outputs are left for the next request. */
  get hasDeferred(): boolean {
    return this.#hasDeferred;
  }

  /** Begins anew. */
  whole(state: HostState): HostState {
    [this.#services, this.#checks] = [new Map(), new Map()];
    const { node, services, checks } = this.changes(state);
    return { node, services, checks };
  }

  changes(state: HostState): HostChanges {
    const [sentServices, sentChecks] = [this.#services, this.#checks];
    const isNew = (check: SentCheck): boolean =>
      !isDeepStrictEqual(check, sentChecks.get(check.value.checkId));
    this.#services = new Map(state.services.map((each) => [each.value.id, each]));
    this.#checks = new Map(state.checks.map((each) => [each.value.checkId, each]));
    const services = state.services.filter(
      (each) => !isDeepStrictEqual(each, sentServices.get(each.value.id)),
    );
    const changed = state.checks
      .filter(isNew)
      .toSorted((a, b) => a.value.output.length - b.value.output.length);
    const urgent = [...services, ...changed.map(deferred).filter(isNew)];
    let room = partBytes - jsonBytes(urgent);
    const checks = changed.flatMap((check, at) => {
      if (check.value.output.length <= deferredText.length) return check;
      if (room >= 0) room -= jsonBytes(cut(check));
      // An output that is larger than a part goes alone.
      if (room >= 0 || (at === 0 && urgent.length === 0)) return cut(check);
      this.#checks.set(check.value.checkId, deferred(check));
      return [deferred(check)].filter(isNew);
    });
    this.#hasDeferred = changed.some((check) => this.#checks.get(check.value.checkId) !== check);
    return {
      node: state.node,
      services,
      checks,
      removedServices: [...sentServices.keys()].filter((id) => !this.#services.has(id)),
      removedChecks: [...sentChecks.keys()].filter((id) => !this.#checks.has(id)),
    };
  }
}

function deferred({ value, token }: SentCheck): SentCheck {
  return { value: { ...value, output: deferredText }, token, isOutputDeferred: true };
}

function cut({ value, token }: SentCheck): SentCheck {
  if (value.output.length <= outputLengthMax) return { value, token };
  return {
    value: {
      ...value,
      output: value.output.slice(0, outputLengthMax).replace(/\p{Surrogate}$/u, '') + cutText,
    },
    token,
  };
}
