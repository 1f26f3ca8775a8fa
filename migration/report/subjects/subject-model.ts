import { z } from 'zod';
import { count, counts, type Immutable, time } from '../model-values.ts';

/** How many subjects of each type a gateway keeps, and a report lists. A full table drops an eighth. */
export const subjectsMax = { token: 12_000, host: 6_000, service: 6_000, gateway: 1_000 } as const;
export type SubjectType = keyof typeof subjectsMax;
export const subjectTypes = ['token', 'host', 'service', 'gateway'] as const satisfies readonly SubjectType[];

/** The name of the host of clients without an address. */
export const localSocket = 'local socket';

const subject = z
  .object({
    type: z.string().describe('token, host, service or gateway.'),
    id: z.string().describe('An HMAC, equal in reports with the same `secretId`.'),
    name: z
      .string()
      .optional()
      .describe('Of a token: its accessor ID. Left out: not known, or not revealed.'),
    description: z.string().optional(),
    counts: counts.describe(
      'Responses by `kind:outcome`, as in `responses`. More outcomes: empty; lost: the first 404 for the renewal of a session; logged-out: 403 for a token that was logged out or has expired; unregistered: nothing found of a service that is not in the catalog. Of gateways also change:ok and change:late: changes of keys that arrived within a second, or later.',
    ),
  })
  .meta({ id: 'subject' });

export const subjectsModel = z
  .object({
    since: time.describe(
      'It may be earlier than `run.startedAt`, because these counts are kept in wider periods.',
    ),
    until: time,
    rows: z.array(subject),
    dropped: counts.describe('By type: responses to subjects for which there was no room.'),
    uncounted: z.array(z.string()).describe('Gateways of a release that counts no subjects.'),
  })
  .meta({
    id: 'subjects',
    description: 'What each token, host and gateway got, and what was got of each service.',
  });

export type Subjects = Immutable<z.infer<typeof subjectsModel>>;
export type Subject = Subjects['rows'][number];

// Between gateways, and in `evidence.json`. A key of `counts` may have a third part there: the id of the token or service
// whose end would explain the outcome. Only the gateway that makes the report can tell whether it has ended.

const text = z.string().max(512);
const named = { type: z.enum(subjectTypes), id: text, name: text };

const endedSession = z.object({
  /** HMACs: of the session, and of the host and token that asked. */
  id: text,
  client: text,
  atMs: z.number(),
  /** The subjects for which it is counted as lost in the window. Left out: it was destroyed. */
  lostFor: z.array(text).max(4).optional(),
});
export type EndedSession = z.infer<typeof endedSession>;

export const subjectEvidenceSchema = z.object({
  fromMs: z.number(),
  toMs: z.number(),
  rows: z.array(z.object({ ...named, counts, steadiness: z.number() })).max(100_000),
  dropped: counts,
  loggedOut: z.array(text).max(100_000),
  endedSessions: z.array(endedSession).max(100_000),
});
export type SubjectEvidence = z.infer<typeof subjectEvidenceSchema>;

export const savedSubjectsSchema = z.object({
  subjects: z.array(
    z.object({
      ...named,
      firstMs: z.number(),
      lastMs: z.number(),
      served: count,
      isRefused: z.boolean(),
      endsMs: z.number().nullable(),
      isLoggedOut: z.boolean(),
    }),
  ),
  /** A row begins with a position in `subjects`. */
  spans: z.array(
    z.object({
      fromMs: z.number(),
      toMs: z.number(),
      rows: z.array(z.tuple([count, counts])),
      dropped: counts,
    }),
  ),
});
export type SavedSubjects = z.infer<typeof savedSubjectsSchema>;
