import type { AclCommand } from '../../../src/state/acl/commands.ts';
import type { CommandOutcome } from '../../../src/state/command.ts';
import type { AgentTokens } from '../../acl/agent-tokens.ts';
import type { DownPolicy } from '../../acl/acl-settings.ts';
import type { LoginMethods } from '../../acl/login/login-methods.ts';
import type { DefaultPolicy } from '../../acl/authorizer.ts';
import type { PolicyWarning } from '../../acl/rules.ts';
import type { ApiRequest, Reply } from '../../wire/http.ts';

/** The fleet's own access control lists, for the endpoints that show and change them. */
export interface AclPort {
  /** Whether they are in force: `acl.enabled`, and Consul's ACLs do not count. */
  readonly isOn: boolean;
  readonly defaultPolicy: DefaultPolicy;
  readonly downPolicy: DownPolicy;
  readonly keyListPolicy: boolean;
  readonly agentTokens: Pick<AgentTokens, 'get' | 'set'>;
  /** There is no other gateway: nothing can be missing at this one. */
  readonly isAlone: boolean;
  /** Resolves once this gateway has all that any gateway had logged, or with the reason why that is not known. */
  catchUp(): Promise<string | undefined>;
  /** This gateway is sure to have every change that a gateway of its region has acknowledged. */
  readonly isCurrent: boolean;
  /** Resolves to whether it could make sure of that. */
  untilCurrent(waitMs?: number): Promise<boolean>;
  /** Resolves to the reply of a write once the change is in force in the whole region, or else to an error. */
  acknowledged(request: ApiRequest, reply: Reply): Promise<Reply>;
  /** Why nothing may be written now, for the operator: a secret would reach somebody who must not have it. */
  writeProblem(): string | undefined;
  /** About the policies that are in force, also if those are Consul's. */
  policyWarnings(): readonly PolicyWarning[];
  /** Why it is not known whether the fleet was bootstrapped. */
  bootstrapProblem(): string | undefined;
  /** This gateway has received the lists of its fleet. */
  readonly isComplete: boolean;
  /** This gateway can neither seal nor open secrets. */
  readonly needsServer: boolean;
  /** The response of the nearest server. Rejects where there is none. */
  askServer(request: ApiRequest): Promise<Reply>;
  /** The response of the datacenter whose ACLs this one follows. Rejects if there is none. */
  askHome(request: ApiRequest): Promise<Reply>;
  /** Set while this server asks others for keys that open secrets. */
  readonly fetchingKeys: Promise<void> | undefined;
  /** What clients log in with; loaded when somebody asks. */
  loginMethods(): Promise<LoginMethods>;
  /** Seals the secrets of a command, and has it decided. */
  propose(command: AclCommand): Promise<CommandOutcome>;
  /** The number in the file that allows to bootstrap once more; 0: there is none. */
  resetIndex(): number;
  /** Removes that file. */
  resetDone(): void;
}
