import { z } from 'zod';
import { count, counts, type Immutable, time } from '../model-values.ts';

/**
 * A subject is a token, host, service, gateway or prefix whose responses are counted apart. This is how many of each type a gateway
 * keeps, and a report lists. A full table drops an eighth.
 */
export const subjectsMax = {
  token: 12_000,
  host: 6_000,
  service: 6_000,
  gateway: 1_000,
  prefix: 1_000,
} as const;
export type SubjectType = keyof typeof subjectsMax;
export const subjectTypes = [
  'token',
  'host',
  'service',
  'gateway',
  'prefix',
] as const satisfies readonly SubjectType[];

const sighting = z
  .object({
    first: time.describe('It may be before the window.'),
    last: time,
    isOngoing: z.boolean().describe("It was among the subject's last 20 requests of this kind at a gateway."),
    run: z
      .object({ since: time, hits: count, of: count, wasServed: z.boolean() })
      .optional()
      .describe(
        'The latest requests among which it never paused for more than 20. wasServed: the subject hardly had it before.',
      ),
    longestRun: count.describe('The most hits that any run has had.'),
    example: z.string().optional().describe('One request, with the names that the reader may see.'),
    about: z.string().optional().describe('What the example names: key or service.'),
    isAsAtConsul: z
      .boolean()
      .optional()
      .describe('Of a valid token: whether Consul refuses or filters the same.'),
    hasSameRights: z.boolean().optional().describe('Its permissions are those that gateways first saw.'),
    by: z.array(z.string()).describe('The ids of the token and the host of the example.'),
  })
  .meta({ id: 'sighting' });

const subject = z
  .object({
    type: z.string().describe('token, host, service or gateway; in `prefixes`: prefix.'),
    id: z.string().describe('An HMAC, equal in reports with the same `secretId`.'),
    name: z
      .string()
      .optional()
      .describe('Of a token: its accessor ID. Left out: not known, or not revealed.'),
    description: z.string().optional(),
    counts: counts.describe(
      'Responses by `kind:outcome`, as in `responses`. More outcomes: empty; lost: the first 404 for the renewal of a session; logged-out: 403 for a token that was logged out or has expired; unregistered: nothing found of a service that is not in the catalog. Of gateways also change:ok and change:late: changes that arrived within a second, or later.',
    ),
    details: counts
      .optional()
      .describe(
        'Those of `counts` of which more is known, by `kind:outcome/detail`. Why nothing was found: hidden (by ACLs), deleted, vanished (it was found before), never (it was not), absent (that is not known). A write that was not made: denied, contended (another client won), false. A response with a good status: slow, behind (by its own word), at-once (a blocking query with nothing new), filtered (by ACLs), unchecked (it may be filtered).',
      ),
    seen: z
      .record(z.string(), sighting)
      .optional()
      .describe('By `kind:outcome`, or by `kind:detail` where there is one.'),
  })
  .meta({ id: 'subject' });

export const subjectsModel = z
  .object({
    since: time.describe(
      'It may be earlier than `run.startedAt`, because these counts are kept in wider periods.',
    ),
    until: time,
    rows: z.array(subject),
    prefixes: z.array(subject).optional().describe('The first segments of keys.'),
    isDetailed: z
      .boolean()
      .optional()
      .describe('Every gateway has counted `details` and `prefixes` in the whole window.'),
    dropped: counts.describe('By type: responses to subjects for which there was no room.'),
    uncounted: z.array(z.string()).describe('Gateways of a release that counts no subjects.'),
  })
  .meta({
    id: 'subjects',
    description: 'What each token, host and gateway got, and what was got of each service.',
  });

export type Subjects = Immutable<z.infer<typeof subjectsModel>>;
export type Subject = Subjects['rows'][number];
export type Sighting = NonNullable<Subject['seen']>[string];

export function rowsOf<Row>(table: {
  readonly rows: readonly Row[];
  readonly prefixes?: readonly Row[] | undefined;
}): readonly Row[] {
  return [...table.rows, ...(table.prefixes ?? [])];
}

// Between gateways, and in `evidence.json`. A key of `counts` may have a third part there: the id of the token or service
// whose end would explain the outcome. Only the gateway that makes the report can tell whether it has ended. Prefixes have
// fields of their own.

const text = z.string().max(512);
const named = { type: z.enum(subjectTypes), id: text, name: text };

const endedSession = z.object({
  /** HMACs: of the session, and of the host and token that asked. */
  id: text,
  client: text,
  atMs: z.number(),
  /** The subjects for which it is counted as lost in the window. If omitted: it was destroyed. */
  lostFor: z.array(text).max(4).optional(),
});
export type EndedSession = z.infer<typeof endedSession>;

const example = z.object({ request: text, of: z.enum(['key', 'service']).optional(), name: text.optional() });

export type Example = z.infer<typeof example>;

const savedSighting = z.object({
  /** The id of the subject. */
  id: text,
  key: text,
  firstMs: z.number(),
  lastMs: z.number(),
  /** The latest run: when it began, its hits, and the number of the subject's requests of this kind before it and at its end. */
  runMs: z.number(),
  hits: count,
  from: z.number(),
  to: z.number(),
  /** The hits of all earlier runs, and the hits of the longest run. */
  earlierHits: count,
  longest: count,
  example: example.nullable(),
  by: z.array(text).max(2),
});
const toldSighting = savedSighting.extend({
  isOngoing: z.boolean(),
  isAsAtConsul: z.boolean().optional(),
  hasSameRights: z.boolean().optional(),
});

export type SavedSighting = z.infer<typeof savedSighting>;
export type ToldSighting = z.infer<typeof toldSighting>;

const toldRows = z
  .array(z.object({ ...named, counts, details: counts.optional(), steadiness: z.number() }))
  .max(100_000);

export const subjectEvidenceSchema = z.object({
  fromMs: z.number(),
  toMs: z.number(),
  rows: toldRows,
  prefixes: toldRows.optional(),
  isDetailed: z.boolean().optional(),
  sightings: z.array(toldSighting).max(100_000).optional(),
  dropped: counts,
  loggedOut: z.array(text).max(100_000),
  endedSessions: z.array(endedSession).max(100_000),
});
export type SubjectEvidence = z.infer<typeof subjectEvidenceSchema>;

const knownSubject = z.object({
  ...named,
  firstMs: z.number(),
  lastMs: z.number(),
  served: count,
  isRefused: z.boolean(),
  endsMs: z.number().nullable(),
  isLoggedOut: z.boolean(),
  /** The fingerprint of a token's permissions. Null: they have changed, or may have. */
  rights: z.string().nullish(),
  /** By kind, since it was first seen. */
  requests: counts.default(() => ({})),
});

/** A row begins with a position in `subjects`, which `prefixes` continues. */
const savedRows = z.array(z.tuple([count, counts]));

export const savedSubjectsSchema = z.object({
  subjects: z.array(knownSubject),
  prefixes: z.array(knownSubject).default([]),
  spans: z.array(
    z.object({
      fromMs: z.number(),
      toMs: z.number(),
      rows: savedRows,
      details: savedRows.default([]),
      isDetailed: z.boolean().default(false),
      dropped: counts,
    }),
  ),
  sightings: z.array(savedSighting).default([]),
});

export type SavedSubjects = z.infer<typeof savedSubjectsSchema>;
