import { decodeAttach, decodeHeartbeat, decodeLeave } from '../../light/decode-requests.ts';
import { hostPermissions } from '../../light/host-permissions.ts';
import type { LightAgentsPort } from '../../light/light-agents-port.ts';
import { agentsPath, protocolBytesMax, type Answer } from '../../light/protocol.ts';
import { failure, jsonType, type ApiRequest, type Reply, type RouteResult } from '../../wire/http.ts';
import type { Handler, Route } from '../route.ts';

// The protocol of light agents: see compat/light/protocol.ts.

const plainJson = (value: unknown): Reply => ({
  kind: 'reply',
  status: 200,
  body: JSON.stringify(value),
  contentType: jsonType,
});

function withAgents(
  handler: (request: ApiRequest, agents: LightAgentsPort, isHostListener?: boolean) => RouteResult,
): Handler {
  return (request, { lightAgents, isHostListener }) =>
    lightAgents === undefined
      ? failure(503, 'this gateway takes no light agents')
      : handler(request, lightAgents, isHostListener);
}

function answered(
  answer: Answer | boolean | Promise<Answer | boolean>,
  agents?: LightAgentsPort,
): RouteResult {
  const more = { members: agents?.memberCount, ...(agents?.responses && { countsResponses: true }) };
  const reply = (value: Answer | boolean): Reply =>
    plainJson(typeof value === 'object' && value.kind === 'attached' ? { ...value, ...more } : value);
  return answer instanceof Promise ? { kind: 'deferred', reply: answer.then(reply) } : reply(answer);
}

const invalid = (problem: string): Reply => failure(400, `Request decode failed: ${problem}`);

const ready = withAgents((_, { problem, readiness }) =>
  problem === undefined ? plainJson(readiness) : failure(503, problem),
);

const attach = withAgents(({ body }, agents, isHostListener) => {
  const request = decodeAttach(body);
  return request.ok
    ? answered(agents.attachments.attach(request.value, isHostListener), agents)
    : invalid(request.error);
});

const heartbeat = withAgents(({ body }, agents) => {
  const { attachments, responses } = agents;
  const request = decodeHeartbeat(body);
  if (!request.ok) return invalid(request.error);
  const node = attachments.nodeOf(request.value.id);
  if (node !== undefined)
    for (const each of request.value.responses ?? [])
      responses?.add(each, { host: node.replaceAll('%', '%25') });
  return answered(attachments.heartbeat(request.value), agents);
});

const leave = withAgents(({ body }, { attachments }) => {
  const request = decodeLeave(body);
  return request.ok ? answered(attachments.leave(request.value)) : invalid(request.error);
});

const names = withAgents(({ query, caller }, { searchNames }) => {
  const found = searchNames(
    { below: query.get('below'), address: query.get('address'), service: query.get('service') },
    caller,
  );
  const reply = found.then((each) =>
    each ? plainJson(each) : failure(500, 'the catalog cannot be read now'),
  );
  return { kind: 'deferred', reply };
});

/** Lets an agent check its clients' tokens without `acl:read`. */
const permissions: Handler = (request, context) =>
  plainJson(hostPermissions(request.caller, context.fleetMs()));

/** Tokens are in the bodies. */
const protocol = {
  common: 'none',
  resolvesNoToken: true,
  short: true,
  bodyBytesMax: () => protocolBytesMax,
  state: 'differs',
} as const;

const own = "Grapevine's own, for light agents: ";

export const lightAgentRoutes: readonly Route[] = [
  {
    ...protocol,
    path: `${agentsPath}ready`,
    methods: { GET: ready },
    note: `${own}200 if this gateway takes them, 503 with the reason if not.`,
  },
  {
    ...protocol,
    path: `${agentsPath}attach`,
    methods: { PUT: attach },
    note: `${own}publishes a host's node. Needs \`node:write\`.`,
  },
  {
    ...protocol,
    path: `${agentsPath}heartbeat`,
    methods: { PUT: heartbeat },
    note: `${own}keeps the node passing, publishes its changes, and returns events.`,
  },
  { ...protocol, path: `${agentsPath}leave`, methods: { PUT: leave }, note: `${own}removes the node.` },
  {
    path: `${agentsPath}names`,
    methods: { GET: names },
    common: 'none',
    state: 'differs',
    note: `${own}finds a node or service by \`?address=\`, or a node \`?below=\` a name, for their DNS.`,
  },
  {
    path: `${agentsPath}rights`,
    methods: { GET: permissions },
    common: 'none',
    state: 'differs',
    note: `${own}the permissions of the request's own token at an agent, with names as digests.`,
  },
];
