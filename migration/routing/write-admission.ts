import type { ProxiedRequest } from '../../compat/http/interceptor.ts';
import type { Reply, RouteResult } from '../../compat/wire/http.ts';
import { refusalReply } from '../../compat/wire/refusal-reply.ts';
import { abandoned } from '../../src/state/refusal.ts';
import type { PhaseRule } from '../../src/state/migration/phases.ts';
import type { WriteTarget } from '../consul/rules/write-target.ts';
import { type RoutedRequest } from '../../compat/routes/serve-locally.ts';
import type { RequestsUnderWay } from './under-way.ts';

export interface AdmittedWrite {
  /** Resolves when a write pause on what is written is over; undefined: there is none. */
  readonly pause: Promise<void> | undefined;
  readonly rules: readonly PhaseRule[];
  readonly targets: readonly WriteTarget[];
  /** Routes the write. */
  readonly route: () => RouteResult | ProxiedRequest;
}

/** Lets writes wait while authority moves, and counts them until they are answered. */
export class WriteAdmission {
  readonly #underWay: RequestsUnderWay;
  readonly #answer: (asked: RoutedRequest) => Promise<Reply>;

  /** `answer`: routes a request from the beginning, and serves it. */
  constructor(underWay: RequestsUnderWay, answer: (asked: RoutedRequest) => Promise<Reply>) {
    this.#underWay = underWay;
    this.#answer = answer;
  }

  admit(asked: RoutedRequest, { pause, rules, targets, route }: AdmittedWrite): RouteResult | ProxiedRequest {
    if (asked.request.isAbandoned?.() === true) return refusalReply(abandoned);
    // After the pause the other side may own the keys, so the request is routed again.
    if (pause !== undefined) return { kind: 'deferred', reply: pause.then(() => this.#answer(asked)) };
    const end = this.#underWay.begin(rules, targets);
    let result: RouteResult | ProxiedRequest;
    try {
      result = route();
    } catch (error) {
      end();
      throw error;
    }
    switch (result.kind) {
      case 'proxied':
        return { ...result, reply: result.reply.finally(end) };
      case 'deferred':
        return { ...result, reply: result.reply.finally(end) };
      case 'write': {
        const write = result;
        return {
          ...write,
          reply: (outcome) => {
            end();
            return write.reply(outcome);
          },
        };
      }
      default:
        end();
        return result;
    }
  }
}
