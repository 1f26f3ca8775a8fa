import { unescape } from 'node:querystring';
import type { Asker, ResponseCount } from '../../../compat/wire/response-counts.ts';
import type { EvidenceWindow } from '../evidence/window.ts';
import { firstSegment, type Redactor } from '../rules/redactor.ts';
import { EndedSessions } from './ended-sessions.ts';
import { ConsulAnswers, type AskConsul } from './consul-answers.ts';
import { Causes } from './causes.ts';
import type { CopyFacts } from './copy-facts.ts';
import { DnsCauses } from './dns-causes.ts';
import { copyOf, exampleOf, nameLengthMax } from './examples.ts';
import { classOf, isByAcls, isMiss, lateMs, type Detail } from './outcomes.ts';
import {
  type SavedSighting,
  type SavedSubjects,
  type SubjectEvidence,
  subjectsMax,
  subjectTypes,
  type SubjectType,
} from './subject-model.ts';
import { SubjectTable, type KnownSubject } from './subject-table.ts';
import { hostName } from '../../../compat/incident/client-host.ts';
import { isOwnMachine } from '../../../compat/wire/own-machine.ts';

const waitingMax = 20_000;

/** The subjects of one response. */
type Concerned = Readonly<Partial<Record<SubjectType, KnownSubject | undefined>>>;

/** Counts each response for its token, host, service, prefix and gateway. It is on the path of every request. */
export class SubjectCounter {
  readonly table: SubjectTable;
  readonly #gateway: { readonly nodeName: string; readonly datacenter: string };
  readonly #redactor: Redactor;
  /** By what clients send, which saves an HMAC for each request. */
  readonly #seen: Record<SubjectType, Map<string, KnownSubject>> = {
    token: new Map(),
    host: new Map(),
    service: new Map(),
    gateway: new Map(),
    prefix: new Map(),
  };
  #secret: Uint8Array | undefined;
  readonly #fleetMs: () => number;
  readonly #causes: Causes;
  readonly #dnsCauses: DnsCauses;
  readonly #consulAnswers: ConsulAnswers;
  readonly #endedSessions = new EndedSessions();
  /** Responses from before `open`. */
  #waiting: (readonly [ResponseCount, Asker])[] | undefined = [];

  constructor(
    gateway: { readonly nodeName: string; readonly datacenter: string },
    redactor: Redactor,
    fleetMs: () => number,
    copy: CopyFacts,
    askConsul: AskConsul = () => Promise.resolve(undefined),
  ) {
    this.#consulAnswers = new ConsulAnswers(askConsul, fleetMs);
    this.#causes = new Causes(copy, fleetMs);
    this.#dnsCauses = new DnsCauses(fleetMs);
    this.#gateway = gateway;
    this.#redactor = redactor;
    this.#fleetMs = fleetMs;
    this.table = new SubjectTable(fleetMs(), (type) => this.#seen[type].clear());
  }

  /** To be called once the gateways have agreed on the secret from which ids are made. */
  open(saved: SavedSubjects | undefined): void {
    if (saved !== undefined) this.table.resume(saved);
    const waiting = this.#waiting ?? [];
    this.#waiting = undefined;
    for (const each of waiting) this.add(...each);
  }

  add(response: ResponseCount, told: Asker): void {
    if (response.outcome === 'left') return;
    if (this.#waiting !== undefined) {
      if (this.#waiting.length < waitingMax) this.#waiting.push([response, told]);
      return;
    }
    if (this.#secret !== this.#redactor.secret) {
      this.#secret = this.#redactor.secret;
      for (const seen of Object.values(this.#seen)) seen.clear();
    }
    const { kind, count, by } = response;
    const asker = this.#local(told);
    const service = asker.service === undefined ? undefined : this.#subject('service', asker.service);
    const prefix = asker.key === undefined ? undefined : this.#subject('prefix', prefixOf(asker.key));
    const token = asker.token === undefined ? undefined : this.#subject('token', asker.token);
    const host = this.#subject('host', asker.host);
    const gateway = by === 'agent' ? undefined : this.#subject('gateway', this.#gateway.nodeName);

    let outcome = outcomeOf(response, asker);
    if (kind === 'session') outcome = this.#followSession(outcome, asker, [host, token, gateway]);
    if (token !== undefined) outcome = this.#followToken(token, outcome, asker);
    const read = by === 'agent' && kind === 'dns' ? this.#dnsCauses.of(asker.host, outcome) : undefined;
    let detail = read?.detail ?? this.#causes.of(response, outcome, asker);
    if (detail === 'deleted' && service !== undefined) [outcome, detail] = ['unregistered', undefined];
    const isServed = classOf(outcome) === 'served';
    const isMissing = outcome === 'empty' || outcome === 'NXDOMAIN';
    const about = outcome === '403' ? token : isMissing && service?.served !== 0 ? service : undefined;
    const key = about === undefined ? keyOf(kind, outcome) : `${kind}:${outcome}:${about.id}`;
    for (const subject of [token, host, service, prefix, gateway]) {
      if (subject === undefined) continue;
      this.table.add(subject, key, count, isServed);
      subject.requests[kind] = (subject.requests[kind] ?? 0) + count;
    }
    if (token !== undefined && isByAcls(detail ?? outcome))
      this.#consulAnswers.check(`${token.id} ${kind}:${detail ?? outcome}`, response, asker);
    if (!isServed || detail !== undefined)
      this.#note(
        { token, host, service, prefix, gateway },
        { kind, outcome, detail, count },
        read?.asker ?? asker,
      );
  }

  /** Keeps the name and the cause for the answers that the light agent will count. */
  readForDns(response: ResponseCount, told: Asker): void {
    const asker = this.#local(told);
    const outcome = outcomeOf(response, asker);
    if (outcome !== 'ok' && !isMiss(outcome)) return;
    const cause = this.#causes.of(response, outcome, asker);
    const detail = isMiss(outcome) ? (cause ?? 'hidden') : cause;
    // The agent's own count says these already.
    if (detail !== undefined && detail !== 'absent' && detail !== 'slow')
      this.#dnsCauses.note(asker, isMiss(outcome) ? 'NXDOMAIN' : 'ok', detail);
  }

  /** Counts the detail of a response, and keeps its time and an example. */
  #note(
    subjects: Concerned,
    {
      kind,
      outcome,
      detail,
      count,
    }: Pick<ResponseCount, 'kind' | 'outcome' | 'count'> & { readonly detail: Detail | undefined },
    asker: Asker,
  ): void {
    const { table } = this;
    const atMs = Math.max(table.fleetMs, table.spanMs);
    const example = (): Pick<SavedSighting, 'example' | 'by'> => ({
      example: exampleOf(asker) ?? null,
      by: [subjects.token, subjects.host].flatMap((each) => each?.id ?? []),
    });
    for (const type of subjectTypes) {
      const subject = subjects[type];
      if (subject === undefined) continue;
      // A service that is no longer found is harmed, whatever its clients are used to.
      const isDown = type === 'service' && subject.served > 0 && asker.isNarrowed !== true;
      const own = isDown && (detail === 'absent' || detail === 'never') ? undefined : detail;
      if (own !== undefined) table.addDetail(subject, keyOf(kind, `${outcome}/${own}`), count);
      if (own === 'unchecked') continue;
      const requests = subject.requests[kind] ?? 0;
      table.sightings.add(
        { id: subject.id, requests },
        { key: keyOf(kind, own ?? outcome), count, atMs },
        example,
      );
    }
  }

  /** A key or service of another datacenter is no subject here, and the copy says nothing about it. */
  #local(asker: Asker): Asker {
    if (asker.datacenter === undefined) return asker;
    return asker.datacenter === this.#gateway.datacenter
      ? { ...asker, datacenter: undefined }
      : { ...asker, service: undefined, key: undefined };
  }

  /** A change has reached this gateway, and so its watchers, at least `afterMs` after it was made. */
  arrived(afterMs: number): void {
    if (this.#waiting !== undefined) return;
    const isLate = afterMs >= lateMs;
    this.table.add(
      this.#subject('gateway', this.#gateway.nodeName),
      isLate ? 'change:late' : 'change:ok',
      1,
      !isLate,
    );
  }

  within(window: EvidenceWindow): SubjectEvidence {
    const counted = this.table.within(window, this.#fleetMs());
    const sightings = counted.sightings?.map((each) => {
      const isAsAtConsul = this.#consulAnswers.of(`${each.id} ${each.key}`);
      const hasSameRights = Boolean(this.table.withId(each.id)?.rights);
      return isAsAtConsul === undefined ? each : { ...each, isAsAtConsul, hasSameRights };
    });
    return { ...counted, sightings, endedSessions: this.#endedSessions.toldWith(counted) };
  }

  /** Notes the end of a session, and returns the outcome to count. */
  #followSession(outcome: string, asker: Asker, subjects: readonly (KnownSubject | undefined)[]): string {
    const session = outcome === '404' ? asker.renews : outcome === 'ok' ? asker.destroys : undefined;
    if (session === undefined) return outcome;
    const end = {
      id: this.idOf('session', session.toLowerCase()),
      client: this.idOf('client', `${asker.host} ${asker.token}`),
      atMs: this.#fleetMs(),
      spanMs: this.table.spanMs,
    };
    if (outcome === '404') {
      const lostFor = subjects.flatMap((each) => each?.id ?? []);
      return this.#endedSessions.missed({ ...end, lostFor }) ? 'lost' : outcome;
    }
    this.#endedSessions.destroyed(end);
    return outcome;
  }

  /** The HMAC by which reports with one secret know a subject. */
  readonly idOf = (type: string, identity: string): string =>
    this.#redactor.keyHmac(type, identity).slice(0, 16);

  /** Notes what a request says of its token, and returns the outcome to count. */
  #followToken(token: KnownSubject, outcome: string, { caller, logsOut, key, method }: Asker): string {
    if (caller !== undefined && caller.accessorId !== '') {
      const isFirst = token.rights === undefined && token.served === 0;
      // Consul may refuse a key before this gateway has heard that the token has lost it.
      const isOutdated =
        outcome === '403' &&
        key !== undefined &&
        caller.permissions.allows('key', key, method === 'GET' ? 'read' : 'write');
      token.rights = !isOutdated && (isFirst || token.rights === caller.shares) ? caller.shares : null;
      token.name = caller.accessorId;
      token.endsMs ??= caller.expiresMs ?? null;
    }
    if (logsOut === true && outcome === 'ok') {
      token.endsMs = this.table.fleetMs;
      // A logout does not explain refusals that began before it.
      token.isLoggedOut = !token.isRefused;
    }
    token.isRefused = outcome === '403';
    return token.isRefused && (token.endsMs ?? Infinity) <= this.table.fleetMs ? 'logged-out' : outcome;
  }

  #subject(type: SubjectType, sent: string): KnownSubject {
    const seen = this.#seen[type];
    const short = sent.length > nameLengthMax ? sent.slice(0, nameLengthMax) : sent;
    const known = seen.get(short);
    if (known !== undefined) return known;
    const text = copyOf(short);
    const isThisMachine = type === 'host' && isOwnMachine(text);
    const name =
      type === 'token'
        ? text === ''
          ? 'anonymous'
          : ''
        : isThisMachine
          ? this.#gateway.nodeName
          : nameOf(type, text);
    // Case does not matter to the catalog. It does to permissions, so the name keeps it.
    const identity = type === 'token' ? text : type === 'service' ? name.toLowerCase() : name;
    const subject = this.table.subject(type, this.idOf(type, identity), name);
    // One subject has many spellings.
    if (seen.size >= 2 * subjectsMax[type]) seen.clear();
    seen.set(text, subject);
    return subject;
  }
}

function outcomeOf({ outcome }: ResponseCount, { isEmpty }: Asker): string {
  return outcome === 'ok' && isEmpty === true ? 'empty' : outcome;
}

/** Some clients encode the slashes of a key too. */
export function prefixOf(key: string): string {
  return firstSegment(key.includes('%') ? unescape(key) : key);
}

export function nameOf(type: SubjectType, sent: string): string {
  if (type === 'gateway') return sent;
  if (type === 'prefix') return sent || '(none)';
  return type === 'service' ? unescape(sent) : hostName(sent);
}

const keys = new Map<string, Map<string, string>>();

/** Looking a key up is cheaper than building it. Kinds and outcomes are few. */
function keyOf(kind: string, outcome: string): string {
  let ofKind = keys.get(kind);
  if (ofKind === undefined) keys.set(kind, (ofKind = new Map<string, string>()));
  let key = ofKind.get(outcome);
  if (key === undefined) ofKind.set(outcome, (key = `${kind}:${outcome}`));
  return key;
}
