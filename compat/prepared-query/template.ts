import type { RE2JS } from 're2js';
import { err, ok, type Result } from '../../src/kernel/result.ts';
import type { PreparedQueryValue, ServiceQuery } from '../../src/state/values.ts';
import { compileGoRegexp } from '../filter/go-regexp.ts';
import {
  interpolatedLengthMax,
  newInsertBudget,
  parseInterpolated,
  type Interpolated,
  type Scope,
} from './interpolation.ts';

/** A prepared query that matches every name which begins with its own, compiled. */
export interface Template {
  /** The query for this name. The error is a sentence for the operator. */
  render(name: string): Result<PreparedQueryValue, string>;
}

export function isTemplate({ template }: Pick<PreparedQueryValue, 'template'>): boolean {
  return template.type !== '';
}

/** For a name that a regular expression is matched against. A name in DNS has at most 253. */
const nameLengthMax = 512;
/** Each text is compiled by itself. */
const textsMax = 10_000;

/** Compiles a template, and renders it for its own name, which shows mistakes before a client meets them. */
export function compileTemplate(query: PreparedQueryValue): Result<Template, string> {
  const { type, regexp: pattern, removeEmptyTags } = query.template;
  if (type !== 'name_prefix_match') return err(`Bad Template.Type '${type}'`);
  const parsed = new Map<string, Interpolated>();
  let [length, texts] = [0, 0];
  const parsing = mapTexts(query.service, (text, path) => {
    if (!text.includes('$')) return ok(text);
    [length, texts] = [length + text.length, texts + 1];
    if (length > interpolatedLengthMax || texts > textsMax)
      return err(
        `a template may have ${textsMax} texts with expressions, of ${interpolatedLengthMax} characters together`,
      );
    const found = parseInterpolated(text);
    if (!found.ok) return err(`Bad format '${text}' in Service${path}: ${found.error}`);
    parsed.set(path, found.value);
    return ok(text);
  });
  if (!parsing.ok) return parsing;
  let regexp: RE2JS | undefined;
  if (pattern !== '') {
    const compiled = compileGoRegexp(pattern);
    if (!compiled.ok)
      return err(`Bad Regexp: ${compiled.error.kind === 'size' ? 'it ' : ''}${compiled.error.text}`);
    regexp = compiled.value;
  }
  const template: Template = {
    render: (name) => {
      if (regexp !== undefined && name.length > nameLengthMax)
        return err(
          `the name has more than ${nameLengthMax} characters, the limit for a template with Regexp`,
        );
      const scope = scopeOf(query.name, name, regexp);
      const budget = newInsertBudget();
      const service = mapTexts(query.service, (text, path) => {
        const value = parsed.get(path)?.evaluate(scope, budget) ?? ok(text);
        return value.ok ? value : err(`Bad evaluation for '${text}' in Service${path}: ${value.error}`);
      });
      if (!service.ok) return service;
      const { tags } = service.value;
      const kept = removeEmptyTags ? (tags ?? []).filter((tag) => tag !== '') : tags;
      return ok({ ...query, service: { ...service.value, tags: kept } });
    },
  };
  const trial = template.render(query.name);
  return trial.ok ? ok(template) : trial;
}

/** `prefix`: the template's own name. */
function scopeOf(prefix: string, name: string, regexp: RE2JS | undefined): Scope {
  const matcher = regexp?.matcher(name);
  const groups = matcher?.find() === true ? matcher.groupCount() : -1;
  return {
    variables: {
      'name.full': name,
      'name.prefix': prefix,
      'name.suffix': name.startsWith(prefix) ? name.slice(prefix.length) : name,
      // Network segments are an Enterprise feature of Consul.
      'agent.segment': '',
    },
    match: (group) => (group >= 0 && group <= groups ? (matcher?.group(group) ?? '') : ''),
  };
}

/** Changes every text of a service query. `path` names its position as Go does. Stops at the first error. */
function mapTexts(
  service: ServiceQuery,
  change: (text: string, path: string) => Result<string, string>,
): Result<ServiceQuery, string> {
  let problem: string | undefined;
  const mapped = (text: string, path: string): string => {
    const changed = problem === undefined ? change(text, path) : ok(text);
    if (changed.ok) return changed.value;
    problem = changed.error;
    return text;
  };
  const list = (texts: readonly string[] | null, path: string): readonly string[] | null =>
    texts?.map((text, i) => mapped(text, `${path}[${i}]`)) ?? null;
  const map = (texts: ServiceQuery['nodeMeta'], path: string): ServiceQuery['nodeMeta'] =>
    texts &&
    Object.fromEntries(Object.entries(texts).map(([name, text]) => [name, mapped(text, `${path}[${name}]`)]));
  const { failover } = service;
  const result: ServiceQuery = {
    ...service,
    service: mapped(service.service, '.Service'),
    failover: {
      nearestN: failover.nearestN,
      datacenters: list(failover.datacenters, '.Failover.Datacenters'),
      targets:
        failover.targets?.map(({ datacenter, peer }, i) => ({
          peer: mapped(peer, `.Failover.Targets[${i}].Peer`),
          datacenter: mapped(datacenter, `.Failover.Targets[${i}].Datacenter`),
        })) ?? null,
    },
    ignoreCheckIds: list(service.ignoreCheckIds, '.IgnoreCheckIDs'),
    near: mapped(service.near, '.Near'),
    tags: list(service.tags, '.Tags'),
    nodeMeta: map(service.nodeMeta, '.NodeMeta'),
    serviceMeta: map(service.serviceMeta, '.ServiceMeta'),
  };
  return problem === undefined ? ok(result) : err(problem);
}
