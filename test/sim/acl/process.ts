import { openAcl, type Acl } from '../../../compat/acl/fleet-acl.ts';
import { noAccessControl, type Resolution } from '../../../compat/acl/access-control.ts';
import type { FleetAclSettings } from '../../../compat/acl/acl-settings.ts';
import { defaultAclSettings } from '../../support/acl-settings.ts';
import { AgentTokens } from '../../../compat/acl/agent-tokens.ts';
import type { RouteContext } from '../../../compat/routes/context.ts';
import type { Method } from '../../../compat/wire/http.ts';
import { must } from '../../../src/kernel/assert.ts';
import type { Store } from '../../../src/state/store.ts';
import type { Life, VirtualTime } from '../lib/virtual-time.ts';
import { contextOf, simHttp, type HttpAnswer, type SimHttp } from '../lib/sim-http.ts';

export interface AclProcessOptions extends Pick<FleetAclSettings, 'defaultPolicy' | 'staleMsMax'> {
  readonly life: Life;
  readonly time: VirtualTime;
  readonly store: Store;
  readonly server: boolean;
  readonly onDefect: (error: unknown) => void;
}

/** All of the real access control and its routes, on the loop of one run of a gateway. To be made inside that run. */
export class AclProcess {
  readonly options: AclProcessOptions;
  readonly acl: Acl;
  readonly context: RouteContext;
  readonly #http: SimHttp;
  /** By the token of each request, since one that waits is resolved again. */
  readonly #callers = new Map<string, Resolution>();
  #requests = 0;

  constructor(options: AclProcessOptions) {
    this.options = options;
    const { life, store, server, defaultPolicy, staleMsMax, onDefect } = options;
    const { gateway, rng } = life;
    const { loop, port, services } = gateway.process;
    services.sealingKey = (body, from) => this.acl.sealingKey(body, from);
    services.revocations = (body, from) => this.acl.revocations(body, from);
    const shared = contextOf(life);
    const noTokens = {
      initialManagementToken: '',
      agentToken: '',
      replicationToken: '',
      configFileToken: '',
    };
    this.acl = openAcl({
      gateway: shared.gateway,
      newId: shared.newId,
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
    this.context = { ...shared, view: store, acl: this.acl.port };
    this.#http = simHttp(life, {
      context: this.context,
      access: {
        defaultToken: '',
        defaultPolicy: this.acl.access.defaultPolicy,
        resolve: (token) => must(this.#callers.get(token)),
      },
      propose: (_, done) => done({ kind: 'kv', applied: true }),
      onDefect,
    });
    this.acl.start();
  }

  /** Runs code in this process, unless it has ended. */
  run(work: () => unknown): void {
    const { time, life, onDefect } = this.options;
    time.run(life, () => Promise.resolve(work()).catch(onDefect));
  }

  async callerOf(secret: string): Promise<Resolution> {
    return this.acl.access.resolve(secret);
  }

  /** Several requests may share a caller, to show its permissions at one moment. An allowed write of a key is not carried out. */
  answer(caller: Resolution, method: Method, url: string, body?: object): Promise<HttpAnswer> {
    const own = /[?&]token=([^&]*)/.exec(url)?.[1];
    const token = own ?? `request-${++this.#requests}`;
    this.#callers.set(token, caller);
    const withToken = own === undefined ? `${url}${url.includes('?') ? '&' : '?'}token=${token}` : url;
    return this.#http(method, withToken, body && JSON.stringify(body));
  }
}
