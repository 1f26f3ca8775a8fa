import { connect } from 'node:net';
import { join } from 'node:path';
import * as z from 'zod/mini';
import type { AgentTokens } from '../../compat/acl/agent-tokens.ts';
import { isCheckStatus } from '../../compat/checks/thresholds.ts';
import type { AgentConfig, Listener } from '../../compat/config/agent-config.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';
import type { ClientFlags } from '../../compat/client/client-flags.ts';
import { decode, type ApiAnswer, type Form } from '../../compat/client/api.ts';
import { findTarget } from '../../compat/client/http-client.ts';
import { agentApi } from './agent-api.ts';
import type { Results } from './host.ts';
import { textOf } from './processes.ts';
import { joinHostPort } from '../../src/kernel/host-port.ts';

export type TokenFlags = Pick<ClientFlags, 'token' | 'tokenFile'>;

export const selfForm = z.object({
  Config: z.object({
    Datacenter: z.string(),
    NodeName: z.string(),
    NodeID: z.string(),
    Server: z.boolean(),
    Version: z.string(),
  }),
  DebugConfig: z.looseObject({
    ACLsEnabled: z.boolean(),
    DisableRemoteExec: z.boolean(),
    EnableUI: z.optional(z.boolean()),
    UIConfig: z.optional(z.looseObject({ Enabled: z.boolean() })),
    GRPCPort: z.optional(z.number()),
    GRPCTLSPort: z.optional(z.number()),
    Watches: z.nullish(z.array(z.unknown())),
  }),
  Member: z.object({ Addr: z.string() }),
  Stats: z.object({
    agent: z.object({ services: z.string(), checks: z.string() }),
    serf_lan: z.optional(z.object({ encrypted: z.optional(z.string()), event_time: z.optional(z.string()) })),
  }),
});
export type Self = z.infer<typeof selfForm> & {
  /** No token has `agent:read`, so the settings are those of the files. */
  readonly isFromFiles?: true;
};

const membersForm = z.array(
  z.object({ Name: z.string(), Addr: z.string(), Tags: z.record(z.string(), z.string()) }),
);

export const servicesForm = z.record(
  z.string(),
  z.object({
    Service: z.string(),
    Address: z.string(),
    Port: z.optional(z.number()),
    Tags: z.nullish(z.array(z.string())),
  }),
);
export const checksForm = z.record(z.string(), z.object({ Status: z.string(), Output: z.string() }));

/** What an agent runs, as far as some tokens may see it. */
export interface Running {
  readonly services: z.infer<typeof servicesForm>;
  readonly results: Results;
}

const answerMsMax = 10_000;

/** The agent that listens where the configuration says: Consul's, or a light agent. No other address is ever asked. */
export class RunningAgent {
  readonly address: string;
  readonly #listener: Listener;
  readonly #tls: ClientFlags;
  /** The tokens that may be allowed to make the agent leave. */
  #tokens: readonly string[];
  readonly #config: AgentConfig;
  /** Whether `identify` has found such a token. */
  mayLeave = false;

  /** @throws StartupError if the configuration has no HTTP API */
  constructor(config: AgentConfig, flags: TokenFlags, tokens: AgentTokens) {
    const { httpListeners, httpsListeners, httpsTls } = (this.#config = config);
    const [listener] = [...httpListeners, ...httpsListeners];
    if (listener === undefined)
      throw new StartupError(
        'this configuration has no HTTP API, by which an agent could be told to leave: set ports.http',
      );
    if (listener.kind === 'unix') {
      this.#listener = listener;
      this.address = `unix://${listener.path}`;
    } else {
      const host = { '0.0.0.0': '127.0.0.1', '::': '::1' }[listener.host] ?? listener.host;
      this.#listener = { ...listener, host };
      const scheme = httpListeners.length > 0 ? 'http' : 'https';
      this.address = `${scheme}://${joinHostPort(host, listener.port)}`;
    }
    const { env } = process;
    const given = findTarget({ ...flags, httpAddr: this.address }, env);
    if (!given.ok) throw new StartupError(given.error);
    const own = (['agent_recovery', 'agent', 'default'] as const).map((name) => tokens.get(name));
    this.#tokens = [...new Set([given.value.headers['X-Consul-Token'] ?? '', ...own])];
    const { caFile, caPath, certFile, keyFile, verifyIncoming } = httpsTls;
    this.#tls = {
      ...(caFile !== undefined && !env['CONSUL_CACERT'] && { caFile }),
      ...(caPath !== undefined && !env['CONSUL_CAPATH'] && { caPath }),
      ...(verifyIncoming &&
        !env['CONSUL_CLIENT_CERT'] && { clientCert: certFile ?? '', clientKey: keyFile ?? '' }),
    };
  }

  isListening(): Promise<boolean> {
    return isListening(this.#listener);
  }

  /** The RPC addresses of Consul's servers; none if the agent reaches none. Needs no token. */
  async servers(): Promise<readonly string[]> {
    const answer = await this.#ask('GET', '/v1/status/peers', '');
    return answer.status === 500 ? [] : this.#decoded(z.array(z.string()), answer);
  }

  /** Needs no token: Consul has no such endpoint, and Grapevine responds 503 while it is not ready. */
  async isGrapevine(): Promise<boolean> {
    const { status } = await this.#ask('GET', '/v1/grapevine/ready', '');
    // Both respond so. An undo that took a light agent for Consul's would end it without its registrations.
    if (status === 429)
      throw new StartupError(
        `cannot ask the agent at ${this.address}: it has too many connections from this address. Repeat this command, or raise limits.http_max_conns_per_client`,
      );
    return [200, 503].includes(status);
  }

  /** Returns who Consul's agent is, and looks for a token that may make it leave. @throws StartupError */
  async identify(): Promise<Self> {
    let shown: Self | undefined;
    for (const token of this.#tokens) {
      const answer = await this.#ask('GET', '/v1/agent/self', token);
      if (answer.status === 403) continue;
      const self = (shown = this.#decoded(selfForm, answer));
      const question = JSON.stringify([
        { Resource: 'agent', Segment: self.Config.NodeName, Access: 'write' },
      ]);
      const verdict = await this.#ask('POST', '/v1/internal/acl/authorize', token, question);
      // An agent that cannot tell, for lack of ACLs or of servers, may still leave.
      if (verdict.status === 403 || verdict.body.toString().replaceAll(/\s/g, '').includes('"Allow":false'))
        continue;
      this.#tokens = [token];
      this.mayLeave = true;
      return self;
    }
    return shown ?? this.#asMember();
  }

  get leaveProblem(): string {
    return (
      `no token may make the agent at ${this.address} leave: add -keep-node during a migration, give a token with agent:write on its ` +
      'node by -token-file or CONSUL_HTTP_TOKEN, or set acl.tokens.agent_recovery. Check http_config.allow_write_http_from, too'
    );
  }

  /** A node identity may not read `/v1/agent/self`, but sees its own member, and all services with their checks. */
  async #asMember(): Promise<Self> {
    const { nodeName, dataDir = '', given } = this.#config;
    for (const token of this.#tokens) {
      const answer = await this.#ask('GET', '/v1/agent/members', token);
      const members = answer.status === 403 ? [] : this.#decoded(membersForm, answer);
      const { Addr, Tags } = members.find(({ Name }) => Name === nodeName) ?? {};
      if (Addr === undefined || Tags === undefined) continue;
      const { services, results } = await this.running([]);
      const clocks = textOf(join(dataDir, 'serf/local.snapshot')).matchAll(/^event-clock: (\d+)$/gm);
      return {
        isFromFiles: true,
        Config: {
          Datacenter: Tags['dc'] ?? '',
          NodeName: nodeName,
          NodeID: Tags['id'] ?? '',
          Server: Tags['role'] === 'consul',
          Version: /^[\d.]*/.exec(Tags['build'] ?? '')?.[0] ?? '',
        },
        DebugConfig: {
          ACLsEnabled: true,
          DisableRemoteExec: given.disable_remote_exec !== false,
          EnableUI: this.#config.ui.enabled,
          GRPCPort: Math.max(given.ports?.grpc ?? -1, given.ports?.grpc_tls ?? -1),
        },
        Member: { Addr },
        Stats: {
          agent: { services: String(Object.keys(services).length), checks: String(results.size) },
          serf_lan: { event_time: String(Number([...clocks].at(-1)?.[1] ?? 0) + 1) },
        },
      };
    }
    throw new StartupError(
      `no token sees the node ${JSON.stringify(nodeName)} at ${this.address}: set acl.tokens.agent, give a token by -token-file or ` +
        "CONSUL_HTTP_TOKEN, or pass the flags that Consul's agent was started with (-node)",
    );
  }

  /** The secret that a request without a token gets. Undefined: the agent has none, or cannot tell. */
  async defaultToken(): Promise<string | undefined> {
    const answer = await this.#ask('GET', '/v1/acl/token/self', '');
    return answer.status === 200
      ? this.#decoded(z.object({ SecretID: z.string() }), answer).SecretID
      : undefined;
  }

  /** Each token sees at least what was registered with it. */
  async running(tokens: readonly string[]): Promise<Running> {
    const services: Running['services'] = {};
    const checks: z.infer<typeof checksForm> = {};
    for (const token of new Set([...this.#tokens, ...tokens])) {
      for (const [name, form, into] of [
        ['services', servicesForm, services],
        ['checks', checksForm, checks],
      ] as const) {
        const answer = await this.#ask('GET', `/v1/agent/${name}`, token);
        if (answer.status !== 403) Object.assign(into, this.#decoded<object>(form, answer));
      }
    }
    return { services, results: resultsOf(checks) };
  }

  /** Returns why it refuses. An agent that ends may not respond, which is no refusal. */
  async leave(): Promise<string | undefined> {
    let refusal: string | undefined;
    for (const token of this.#tokens) {
      const answer = await this.#ask('PUT', '/v1/agent/leave', token).catch(() => undefined);
      if (answer === undefined || answer.status === 200) return undefined;
      refusal = `${answer.status} ${answer.body.toString().slice(0, 300)}`;
    }
    return refusal;
  }

  /** The operator's token first, then the agent's own. */
  get tokens(): readonly string[] {
    return this.#tokens;
  }

  async #ask(method: string, path: string, token: string, body?: string): Promise<ApiAnswer> {
    const env = { ...process.env, CONSUL_HTTP_SSL: '', CONSUL_HTTP_TOKEN: '', CONSUL_HTTP_TOKEN_FILE: '' };
    const api = agentApi({ ...this.#tls, httpAddr: this.address, token }, env, answerMsMax);
    const answer = await api.attempt(method, path, body);
    if (!answer.ok) throw new StartupError(`cannot ask the agent on this host: ${answer.error}`);
    return answer.value;
  }

  #decoded<T>(form: Form<T>, answer: ApiAnswer): T {
    const decoded = decode(answer, form);
    if (decoded.ok) return decoded.value;
    throw new StartupError(`cannot ask the agent at ${this.address}: it ${decoded.error}`);
  }
}

/** Only a refused connection proves that no agent listens. */
export function isListening(
  listener: { readonly host: string; readonly port: number } | { readonly path: string },
): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(listener);
    const end = (isOpen: boolean): void => {
      socket.destroy();
      resolve(isOpen);
    };
    socket.setTimeout(answerMsMax, () => end(true));
    socket.once('connect', () => end(true));
    socket.once('error', ({ code }: NodeJS.ErrnoException) =>
      end(code !== 'ECONNREFUSED' && code !== 'ENOENT'),
    );
  });
}

export function resultsOf(checks: z.infer<typeof checksForm>): Results {
  const results = Object.entries(checks).flatMap(([id, { Status: status, Output: output }]) =>
    isCheckStatus(status) ? [[id, { status, output }] as const] : [],
  );
  return new Map(results);
}
