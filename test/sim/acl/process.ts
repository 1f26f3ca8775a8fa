import { openAcl, type Acl } from '../../../compat/acl/fleet-acl.ts';
import { noAccessControl, type Caller } from '../../../compat/acl/access-control.ts';
import { defaultAclSettings, type FleetAclSettings } from '../../../compat/acl/acl-settings.ts';
import { AgentTokens } from '../../../compat/acl/agent-tokens.ts';
import { Router } from '../../../compat/http/router.ts';
import { answerHere } from '../../../compat/routes/answer-here.ts';
import type { RouteContext } from '../../../compat/routes/context.ts';
import { callerOf } from '../../../compat/routes/rights.ts';
import { routeTable } from '../../../compat/routes/table.ts';
import type { Method, Reply } from '../../../compat/wire/http.ts';
import { wholeAnswer } from '../../../compat/wire/take-answer.ts';
import { must } from '../../../src/kernel/assert.ts';
import type { Store } from '../../../src/state/store.ts';
import { apiRequest } from '../../support/state.ts';
import type { Life, VirtualTime } from '../lib/virtual-time.ts';

export interface AclProcessOptions extends Pick<FleetAclSettings, 'defaultPolicy' | 'staleMsMax'> {
  readonly life: Life;
  readonly time: VirtualTime;
  readonly store: Store;
  readonly server: boolean;
  readonly onDefect: (error: unknown) => void;
}

const router = new Router(routeTable);

/** All of the real access control and its routes, on the loop of one run of a gateway. To be made inside that run. */
export class AclProcess {
  readonly options: AclProcessOptions;
  readonly acl: Acl;
  readonly context: RouteContext;

  constructor(options: AclProcessOptions) {
    this.options = options;
    const { life, store, server, defaultPolicy, staleMsMax, onDefect } = options;
    const { gateway, rng } = life;
    const { loop, port, services } = gateway.process;
    services.sealingKey = (body, from) => this.acl.sealingKey(body, from);
    const shared = {
      gateway: {
        nodeName: gateway.name,
        nodeId: gateway.nodeId,
        datacenter: 'dc1',
        version: '0.0.0',
        address: gateway.endpoint.address,
        nodeMeta: {},
        taggedAddresses: {},
        serverPort: 8300,
      },
      newId: () => [8, 4, 4, 4, 12].map((digits) => rng.hex(digits)).join('-'),
    };
    const noTokens = {
      initialManagementToken: '',
      agentToken: '',
      replicationToken: '',
      configFileToken: '',
    };
    this.acl = openAcl({
      ...shared,
      store,
      loop,
      fleet: port,
      propose: (command, done) => loop.propose(command, done),
      source: noAccessControl,
      config: {
        server,
        acl: defaultAclSettings,
        dataDir: undefined,
        stateInMemory: true,
        migration: { sources: [] },
        gossip: { encryptVerifyOutgoing: true },
        fleetAcl: { enabled: true, defaultPolicy, staleMsMax, persistsTokens: false, ...noTokens },
      },
      tokens: new AgentTokens({}, undefined),
      randomBytes: (count) => Buffer.from(rng.hex(count * 2), 'hex'),
      random: () => rng.float(),
      log: { warn: onDefect, error: onDefect },
    });
    const context: Partial<RouteContext> = {
      ...shared,
      view: store,
      acl: this.acl.port,
      nowMs: () => Date.now(),
      limits: { kvValueBytesMax: 524_288, txnBytesMax: 524_288, txnOpsMax: 64, sessionTtlMsMin: 10_000 },
    };
    this.context = context as RouteContext;
    this.acl.start();
  }

  /** Runs code in this process, unless it has ended. */
  run(work: () => unknown): void {
    const { time, life, onDefect } = this.options;
    time.run(life, () => Promise.resolve(work()).catch(onDefect));
  }

  async callerOf(secret: string): Promise<Caller> {
    return callerOf(await this.acl.access.resolve(secret));
  }

  /** A write of a key that is allowed is answered 200, and not carried out. */
  async answer(
    caller: Caller,
    method: Method,
    url: string,
    body?: object,
  ): Promise<{ readonly status: number; readonly text: string }> {
    const request = apiRequest(method, url, body && JSON.stringify(body));
    const { route, rest } = must(router.match(request.path));
    const result = answerHere({ request: { ...request, rest, caller }, route, context: this.context });
    const shown = (reply: Pick<Reply, 'status' | 'body'>) => ({
      status: reply.status,
      text: Buffer.from(reply.body).toString(),
    });
    switch (result.kind) {
      case 'reply':
        return shown(result);
      case 'deferred':
        return shown(await result.reply);
      case 'read':
        return shown(wholeAnswer(result.evaluate(this.context.view, new Set())));
      case 'write':
        return { status: 200, text: '' };
      default:
        throw new Error(`a ${result.kind} cannot be simulated`);
    }
  }
}
