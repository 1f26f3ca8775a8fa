import { gatewayNodePrefix } from '../consul/rules/gateway-names.ts';
import type { Holder } from './findings.ts';
import { agentTokens } from '../../compat/acl/agent-tokens.ts';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import type { HostFacts } from '../operators/host-facts.ts';
import { err, ok, type Result } from '../../src/kernel/result.ts';
import { GatewayClient } from '../../compat/host/gateway-client.ts';

/** A permission to write, as `/v1/internal/acl/authorize` names it. */
export type Write = readonly [resource: 'node' | 'service', name: string];

const answerMsMax = 10_000;
/** Consul's limit. */
const questionsMax = 64;

/** What a swap asks the gateways, apart from the light agent's own traffic. */
export class Gateways {
  readonly #config: AgentConfig;
  readonly #client: GatewayClient;
  #gateway: string | undefined;

  constructor(config: AgentConfig) {
    this.#config = config;
    const tokens = agentTokens(config);
    const proof = { node: config.nodeName, token: tokens.get('agent') || tokens.get('default'), secret: '' };
    this.#client = new GatewayClient(config.gatewayTls, [], () => proof);
  }

  /**
   * Chooses one that takes light agents. Returns what is wrong with the others, whether one is left, and whether all that are left
   * have a full core.
   */
  async choose(): Promise<{
    readonly isFound: boolean;
    readonly areFull: boolean;
    readonly problems: readonly string[];
  }> {
    const { gateways } = this.#config;
    const answers = await Promise.all(gateways.map((gateway) => this.#client.readiness(gateway)));
    this.#gateway = gateways.find((_, at) => answers[at]?.kind === 'ready');
    const problems = answers.flatMap((answer, at) =>
      answer.kind === 'trouble' ? `${gateways[at]}: ${answer.problem}` : [],
    );
    const areFull = answers.every((answer) => answer.kind === 'trouble' || answer.hasFullCore === true);
    return { isFound: this.#gateway !== undefined, areFull, problems };
  }

  /** What Consul has of this host. Undefined: the gateways migrate nothing. */
  async hostFacts(
    token: string,
    services: readonly string[] = [],
  ): Promise<Result<HostFacts | undefined, string>> {
    const order = { node: this.#config.nodeName, services };
    const answer = await this.#ask('PUT', '/v1/grapevine/migration/host', token, order);
    if (!answer.ok) return answer;
    const { status, text } = answer.value;
    if (status === 409) return ok(undefined);
    return status === 200
      ? ok(JSON.parse(text) as HostFacts)
      : err(`${this.#gateway}: ${status} ${text.slice(0, 300)}`);
  }

  /** The sessions on this host, under either of its names, by the first token that may see them. Empty: no token may. */
  async holders(tokens: readonly string[]): Promise<readonly Holder[]> {
    const name = this.#config.nodeName.toLowerCase();
    for (const token of tokens) {
      const answer = await this.#ask('GET', '/v1/grapevine/locks', token);
      const all =
        answer.ok && answer.value.status === 200 ? (JSON.parse(answer.value.text) as readonly Holder[]) : [];
      const own = all.filter(({ Node }) => [name, gatewayNodePrefix + name].includes(Node.toLowerCase()));
      if (own.length > 0) return own;
    }
    return [];
  }

  /** The resources that the token may not write, or read. */
  async denied(
    token: string,
    writes: readonly Write[],
    Access: 'read' | 'write' = 'write',
  ): Promise<Result<readonly Write[], string>> {
    const denied: Write[] = [];
    for (let from = 0; from < writes.length; from += questionsMax) {
      const part = writes.slice(from, from + questionsMax);
      const questions = part.map(([Resource, Segment]) => ({ Resource, Segment, Access }));
      const answer = await this.#ask('POST', '/v1/internal/acl/authorize', token, questions);
      if (!answer.ok) return answer;
      const { status, text } = answer.value;
      // 401: there are no ACLs. 403: the token does not exist.
      if (status === 401) return ok([]);
      if (status === 403) return ok(writes);
      if (status !== 200) return err(`${this.#gateway}: ${status} ${text.slice(0, 300)}`);
      const verdicts = JSON.parse(text) as readonly { readonly Allow: boolean }[];
      denied.push(...part.filter((_, at) => verdicts[at]?.Allow !== true));
    }
    return ok(denied);
  }

  async #ask(
    method: 'GET' | 'PUT' | 'POST',
    path: string,
    token: string,
    content?: object,
  ): Promise<Result<{ readonly status: number; readonly text: string }, string>> {
    if (this.#gateway === undefined) await this.choose();
    const gateway = this.#gateway;
    if (gateway === undefined) return err('no gateway is ready');
    // A request without a token would get the gateway's default token.
    const headers = { 'x-consul-token': token || 'anonymous' };
    const request = {
      method,
      path,
      headers,
      body: content && Buffer.from(JSON.stringify(content)),
      blocksMs: undefined,
    };
    const answer = await this.#client.ask(gateway, request, answerMsMax, 'once');
    if (answer.ok) return answer;
    this.#gateway = undefined;
    return err(`${gateway}: ${answer.error}`);
  }
}
