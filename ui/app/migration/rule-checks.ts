import { fields, list, number, text, type Fields } from './json-fields.ts';

// Reads the answer of `/v1/grapevine/migration/gates`: for each rule the gates of its next steps, and how both sides compare.

export interface Gate {
  readonly name: string;
  readonly state: 'green' | 'red' | 'unknown';
  readonly detail: string;
  readonly question: string | null;
  readonly remedy: string | null;
  /** It is green, and the operator should read its detail. */
  readonly warns: boolean;
  /** It only needs time, or `migrate run` satisfies it by itself. */
  readonly isWaiting: boolean;
  /**  `nothing`: it cannot be skipped. */
  readonly passedBy: string | null;
  /** The `-evidence` by which it was judged. */
  readonly evidence: string | null;
}

export type RuleChecks = ReturnType<typeof readChecks>;

/** By kind and prefix. */
export function readRuleChecks(body: unknown): ReadonlyMap<string, RuleChecks> {
  return new Map(
    list(fields(body)['rules']).map((each) => {
      const look = readChecks(fields(each));
      return [`${look.kind} ${look.prefix}`, look];
    }),
  );
}

function readChecks(look: Fields) {
  const reads = fields(look['reads']);
  const sweep = fields(look['sweep']);
  return {
    kind: text(look['kind']) ?? 'kv',
    prefix: text(look['prefix']) ?? '',
    step: number(look['step']),
    ways: list(look['ways'])
      .map(fields)
      .map((way) => ({ to: text(way['to']) ?? '?', gates: list(way['gates']).map(readGate) })),
    reads:
      number(reads['compared']) === null
        ? null
        : {
            compared: Number(reads['compared']),
            persistent: number(reads['persistent']),
            transient: number(reads['transient']),
            open: number(reads['open']) ?? 0,
            kinds: Object.entries(fields(reads['kinds'])).map(
              ([kind, value]) => [kind, number(value)] as const,
            ),
          },
    sweep:
      number(sweep['atMs']) === null
        ? null
        : {
            atMs: Number(sweep['atMs']),
            compared: number(sweep['compared']),
            persistent: number(sweep['persistent']),
            failure: text(sweep['failure']),
          },
  };
}

/** The `-evidence` of a `migrate run` that is waiting for the rule's cutover. */
export function runningEvidence(checks: RuleChecks | undefined): string | undefined {
  const gates = checks?.ways.flatMap((way) => way.gates) ?? [];
  return gates.find(({ evidence }) => evidence !== null)?.evidence ?? undefined;
}

export function readGate(each: unknown): Gate {
  const gate = fields(each);
  return {
    name: text(gate['name']) ?? '?',
    question: text(gate['question']),
    remedy: text(gate['remedy']),
    // A state that this page does not know is not green.
    state: gate['state'] === 'green' || gate['state'] === 'red' ? gate['state'] : 'unknown',
    detail: text(gate['detail']) ?? '',
    warns: gate['warns'] === true,
    isWaiting: gate['isWaiting'] === true,
    passedBy: text(gate['passedBy']),
    evidence: text(gate['evidence']),
  };
}
