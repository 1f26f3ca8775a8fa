import { z } from 'zod';

/** The fields in which a session of Consul names its checks. `Checks` is the oldest one, and can name a check of a service too. */
export const sessionChecksForm = z.object({
  Checks: z.array(z.string()).nullish(),
  NodeChecks: z.array(z.string()).nullish(),
  ServiceChecks: z.array(z.object({ ID: z.string() })).nullish(),
});

export interface SessionChecks {
  readonly nodeChecks: readonly string[];
  readonly serviceChecks: readonly string[];
}

/** The checks whose failure ends a session. */
export function checksOfSession(session: z.infer<typeof sessionChecksForm>): SessionChecks {
  return {
    nodeChecks: [...new Set([...(session.Checks ?? []), ...(session.NodeChecks ?? [])])],
    serviceChecks: (session.ServiceChecks ?? []).map(({ ID }) => ID),
  };
}
