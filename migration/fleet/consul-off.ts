import { inTime } from '../../src/kernel/clock.ts';
import { Kind } from '../../src/state/kinds.ts';
import { isRehearsalRule } from '../../src/state/migration/phases.ts';
import { sessionValue } from '../../src/state/sessions/health.ts';
import type { PartContext } from '../ports/parts.ts';

/** A restart of Consul's servers is not their end. */
const offMs = 60_000;
const askEveryMs = 5000;

/**
 * Returns a function that tells whether placeholders can end: everything is final, no session depends on Consul, and for a minute Consul
 * has not responded, or no gateway has had it as `migration.source`. Any earlier, a placeholder's end would end sessions, or take its host
 * from clients that still ask Consul. It looks only while it is called.
 */
export function watchConsulOff(
  { gateway, phases, consul }: PartContext,
  someoneHasSource: () => boolean,
): () => boolean {
  const { clock, view } = gateway;
  let askedMs = -Infinity;
  let offSinceMs = Infinity;
  const looksOff = async (): Promise<boolean> => {
    const rules = phases.rules.filter((rule) => !isRehearsalRule(rule));
    // What has no rule is still Consul's.
    if (phases.catalog === undefined || phases.ofKey('') === undefined) return false;
    if (rules.some(({ phase }) => phase !== 'final')) return false;
    if ([...view.live(Kind.session)].some((row) => sessionValue(row).paired === true)) return false;
    if (consul === undefined) return !someoneHasSource();
    const over = new AbortController();
    const asked = consul.ask({ method: 'GET', path: '/v1/status/leader', signal: over.signal });
    const answer = await inTime(clock, askEveryMs, asked);
    over.abort();
    return answer?.kind !== 'answer';
  };
  return () => {
    const nowMs = clock.monoMs();
    if (nowMs - askedMs >= askEveryMs) {
      if (nowMs - askedMs >= offMs / 2) offSinceMs = Infinity;
      askedMs = nowMs;
      void looksOff()
        .catch(() => false)
        .then((isOff) => (offSinceMs = isOff ? Math.min(offSinceMs, nowMs) : Infinity));
    }
    return nowMs - offSinceMs >= offMs;
  };
}
