import { err, ok, type Result } from '../../src/kernel/result.ts';
import { parseBoolLiteral, parseGoInteger, quoteGo } from './go-literal.ts';
import { compileGoRegexp, newRegexpBudget, type RegexpBudget } from './go-regexp.ts';
import { type Expression, type MatchExpression, parseExpression, tooDeepText } from './parse.ts';

/**
 * The fields that a filter can use, as go-bexpr derives them from Consul's Go structs. A row is an object of the
 * API's response. Missing and null fields have Go's zero value.
 */
export type FieldShape =
  | { readonly kind: 'string' | 'bool' | 'strings' }
  /** // Values are numbers, or bigints above 2^53. `min` 0: Go's type is unsigned. */
  | { readonly kind: 'integer'; readonly min: bigint; readonly max: bigint }
  | { readonly kind: 'map'; readonly values: FieldShape }
  /** // A list of structs. A selector through it matches if it does for any item. */
  | { readonly kind: 'structs'; readonly items: FilterShape }
  | FilterShape;

export interface FilterShape {
  readonly kind: 'struct';
  /** Fields by their name in Go and JSON. Fields with Go's tag `bexpr:"-"` are missing. */
  readonly fields: Readonly<Record<string, FieldShape>>;
}

export type RowFilter = (row: unknown) => boolean;

/** A limit that Consul does not have. In Consul, a long expression can occupy a server for minutes. */
export const filterLimits = {
  /** Longest expression in UTF-16 units. A guess, far above real ones. */
  expressionLengthMax: 8192,
} as const;

/** Why an expression is refused. Consul 1.8.7 responds with status 500 and this text. */
export interface FilterError {
  /** 400 for what exceeds a limit of Grapevine's own. */
  readonly status: 400 | 500;
  /** Consul's text, if it has one for this error. */
  readonly text: string;
  /** The text at `/v1/agent/checks`, where 1.8.7 checks the fields later. */
  readonly agentChecksText: string;
}

const prefix = 'Failed to create boolean expression evaluator: ';

/** Compiles a `?filter=` expression for rows of one shape. '' matches every row. */
export function compileFilter(expression: string, shape: FilterShape): Result<RowFilter, FilterError> {
  if (expression === '') return ok(() => true);
  const { expressionLengthMax } = filterLimits;
  if (expression.length > expressionLengthMax) {
    return refuse(
      `The expression has ${expression.length} characters, more than ${expressionLengthMax}`,
      400,
    );
  }
  const parsed = parseExpression(expression);
  if (!parsed.ok) return refuse(parsed.error, parsed.error === tooDeepText ? 400 : 500);
  const compiled = compile(parsed.value, shape, newRegexpBudget());
  return compiled.ok
    ? compiled
    : err({ status: 500, text: prefix + compiled.error, agentChecksText: compiled.error });
}

function refuse(reason: string, status: FilterError['status']): Result<RowFilter, FilterError> {
  return err({ status, text: prefix + reason, agentChecksText: prefix + reason });
}

function compile(
  expression: Expression,
  shape: FilterShape,
  budget: RegexpBudget,
): Result<RowFilter, string> {
  if (expression.kind === 'match') return compileMatch(expression, shape, budget);
  if (expression.kind === 'not') {
    const operand = compile(expression.operand, shape, budget);
    return operand.ok ? ok(opposite(operand.value)) : operand;
  }
  const operands: RowFilter[] = [];
  for (const operand of expression.operands) {
    const compiled = compile(operand, shape, budget);
    if (!compiled.ok) return compiled;
    operands.push(compiled.value);
  }
  if (expression.kind === 'and') return ok((row) => operands.every((holds) => holds(row)));
  return ok((row) => operands.some((holds) => holds(row)));
}

function opposite(holds: RowFilter): RowFilter {
  return (value) => !holds(value);
}

function compileMatch(
  match: MatchExpression,
  shape: FilterShape,
  budget: RegexpBudget,
): Result<RowFilter, string> {
  let field: FieldShape = shape;
  const path: FieldShape[] = [];
  for (const [depth, name] of match.selector.entries()) {
    path.push(field);
    const next = fieldOf(field, name);
    if (next === undefined) {
      return err(`Selector ${quoteGo(match.selector.slice(0, depth + 1).join('.'))} is not valid`);
    }
    field = next;
  }
  const test = compileTest(field, match, budget);
  if (!test.ok) return test;
  // The result if a map does not have the key. That `matches` is then true is a quirk of go-bexpr 0.1.2, which
  // clients see.
  const holdsWithoutKey = match.operator === 'Matches' || match.negated !== (match.operator === 'Is Empty');
  // Built from the end of the selector, since each step calls the next one.
  let holds = test.value;
  for (const [depth, container] of [...path.entries()].toReversed()) {
    holds = descend(container, match.selector[depth] ?? '', holds, holdsWithoutKey);
  }
  return ok(holds);
}

function fieldOf(container: FieldShape, name: string): FieldShape | undefined {
  switch (container.kind) {
    case 'struct':
      return own(container.fields, name);
    case 'structs':
      return own(container.items.fields, name);
    case 'map':
      return container.values;
    default:
      return undefined;
  }
}

function own<T>(fields: Readonly<Record<string, T>>, name: string): T | undefined {
  return Object.hasOwn(fields, name) ? fields[name] : undefined;
}

type Row = Readonly<Record<string, unknown>>;

function isRow(value: unknown): value is Row {
  return typeof value === 'object' && value !== null;
}

/** One step of a selector: from a container to the value under a name. */
function descend(container: FieldShape, name: string, holds: RowFilter, holdsWithoutKey: boolean): RowFilter {
  const inStruct: RowFilter = (value) =>
    holds(isRow(value) && Object.hasOwn(value, name) ? value[name] : undefined);
  if (container.kind === 'struct') return inStruct;
  if (container.kind === 'structs') {
    return (value) => Array.isArray(value) && value.some((item) => inStruct(item));
  }
  return (value) => (isRow(value) && Object.hasOwn(value, name) ? holds(value[name]) : holdsWithoutKey);
}

/** The test at the end of a selector. */
function compileTest(
  field: FieldShape,
  match: MatchExpression,
  budget: RegexpBudget,
): Result<RowFilter, string> {
  const test = compilePlain(field, match, budget);
  if (test !== undefined) return test.ok && match.negated ? ok(opposite(test.value)) : test;
  const base = match.operator;
  const name = match.negated ? (base === 'Is Empty' ? 'Is Not Empty' : `Not ${base}`) : base;
  return err(`Invalid match operator ${quoteGo(name)} for selector ${quoteGo(match.selector.join('.'))}`);
}

/** The test without its negation; undefined if fields of this shape do not have the operator. */
function compilePlain(
  field: FieldShape,
  match: MatchExpression,
  budget: RegexpBudget,
): Result<RowFilter, string> | undefined {
  const wanted = match.value ?? '';
  if (match.operator === 'Equal') return compileEqual(field, wanted, match.selector);
  if (match.operator === 'Matches') {
    return field.kind === 'string' ? compileRegex(wanted, budget) : undefined;
  }
  const within = match.operator === 'In';
  switch (field.kind) {
    case 'string':
      return within ? ok((value) => (typeof value === 'string' ? value : '').includes(wanted)) : undefined;
    case 'strings':
      return ok(within ? (value) => Array.isArray(value) && value.includes(wanted) : isEmptyList);
    case 'map':
      return ok(within ? (value) => isRow(value) && Object.hasOwn(value, wanted) : isEmptyMap);
    case 'structs':
      return within ? undefined : ok(isEmptyList);
    default:
      return undefined;
  }
}

function isEmptyList(value: unknown): boolean {
  return !Array.isArray(value) || value.length === 0;
}

function isEmptyMap(value: unknown): boolean {
  return !isRow(value) || Object.keys(value).length === 0;
}

function compileEqual(
  field: FieldShape,
  wanted: string,
  selector: readonly string[],
): Result<RowFilter, string> | undefined {
  const failed = (reason: string): Result<RowFilter, string> =>
    err(`Failed to coerce value ${quoteGo(wanted)} for selector ${quoteGo(selector.join('.'))}: ${reason}`);
  switch (field.kind) {
    case 'string':
      return ok((value) => (value ?? '') === wanted);
    case 'bool': {
      const truth = parseBoolLiteral(wanted);
      return truth.ok ? ok((value) => (value ?? false) === truth.value) : failed(truth.error);
    }
    case 'integer': {
      const integer = parseGoInteger(wanted, field.min, field.max);
      if (!integer.ok) return failed(integer.error);
      // Rows have bigints only above 2^53, so numbers and bigints are never equal in value.
      const exact = Number.isSafeInteger(Number(integer.value)) ? Number(integer.value) : integer.value;
      return ok((value) => (value ?? 0) === exact);
    }
    default:
      return undefined;
  }
}

function compileRegex(pattern: string, budget: RegexpBudget): Result<RowFilter, string> {
  const regexp = compileGoRegexp(pattern, budget);
  if (regexp.ok) return ok((value) => regexp.value.test(typeof value === 'string' ? value : ''));
  const { kind, text } = regexp.error;
  const shown = `regular expression ${quoteGo(pattern)}`;
  return err(kind === 'syntax' ? `Failed to compile ${shown}: ${text}` : `The ${shown} ${text}`);
}
