import { readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { Command } from 'commander';
import { parse } from 'yaml';
import { z } from 'zod';
import { agentOptions, flagsToFragment } from '../../cli/agent/agent-flags.ts';
import { listFlag } from '../../compat/client/flags.ts';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import type { HostFacts } from '../../compat/config/ip-address.ts';
import { loadAgentConfig } from '../../compat/config/load-config.ts';
import { noOptions } from '../../compat/config/load-options.ts';
import { renderProblems } from '../../compat/config/problems.ts';
import { projectRoot } from '../support/agent-process.ts';

const texts = z.array(z.string());

/** The part of the Compose specification that the file uses. Any other key is an error. */
const composeForm = z.strictObject({
  services: z.record(
    z.string().regex(/^[a-z\d-]+$/),
    z.strictObject({
      image: z.string(),
      build: z.string().optional(),
      pull_policy: z.literal('never').optional(),
      command: z.union([z.string(), texts]),
      entrypoint: texts.optional(),
      working_dir: z.string().optional(),
      environment: z.record(z.string(), z.string()).optional(),
      init: z.boolean().optional(),
      restart: z.enum(['no', 'always', 'on-failure', 'unless-stopped']).optional(),
      ports: texts.optional(),
      volumes: texts,
      depends_on: z
        .record(
          z.string(),
          z.strictObject({ condition: z.enum(['service_healthy', 'service_completed_successfully']) }),
        )
        .optional(),
      healthcheck: z
        .strictObject({
          test: texts,
          interval: z.string(),
          timeout: z.string(),
          retries: z.int(),
          disable: z.boolean(),
        })
        .partial()
        .optional(),
    }),
  ),
  volumes: z.record(z.string(), z.null()),
});

export type Compose = z.infer<typeof composeForm>;

/** As Compose reads it, with what `.env` gives for variables. Throws where it does not fit the schema. */
export function readCompose(env: Readonly<Record<string, string>> = {}): Compose {
  const filled = composeText().replaceAll(/\$\{(\w+):-\}/g, (_, name: string) => env[name] ?? '');
  const entries = Object.entries(parse(filled, { merge: true }) as object);
  return composeForm.parse(Object.fromEntries(entries.filter(([key]) => !key.startsWith('x-'))));
}

export function composeText(): string {
  return readFileSync(join(projectRoot(), 'docker-compose.yml'), 'utf8');
}

/** The arguments of a service's `command: agent …`. */
export function agentArgs(compose: Compose, service: string): readonly string[] {
  const command = compose.services[service]?.command ?? [];
  return typeof command === 'string' ? command.split(' ') : command;
}

/** The configuration that a gateway with these arguments (`agent -flag=value …`) would have, on a host like any. */
export async function configOf(args: readonly string[]): Promise<AgentConfig> {
  const command = new Command().exitOverride().addOption(listFlag('hcl', 'text', ''));
  for (const option of agentOptions()) command.addOption(option);
  const [agent, ...given] = args;
  const fileFlag = '-config-file=/fleet/';
  // Other files are made when the containers start.
  const flags = given.filter((flag) => !flag.startsWith('-config-file='));
  const paths = given.flatMap((flag) =>
    flag.startsWith(fileFlag) ? join(projectRoot(), 'deploy/fleet', flag.slice(fileFlag.length)) : [],
  );
  if (agent !== 'agent') throw new Error(`it runs ${agent}`);
  command.parse(
    flags.map((flag) => `-${flag.includes('=') ? flag : `${flag}=true`}`),
    { from: 'user' },
  );
  const { hcl = [], ...values } = command.opts<{ readonly hcl?: readonly string[] }>();
  const loaded = await loadAgentConfig(
    { ...noOptions, paths, hcl, flags: flagsToFragment(values) },
    containerHost,
  );
  if (!loaded.ok) throw new Error(renderProblems(loaded.error.problems));
  return loaded.value;
}

/** One network, as a container has. */
const containerHost: HostFacts = {
  hostname: '3f2a9c',
  interfaces: [
    {
      interface: 'eth0',
      address: '172.18.0.3',
      family: 'IPv4',
      prefixBits: 16,
      mac: '02:42:ac:12:00:03',
      loopback: false,
    },
  ],
  defaultInterface: 'eth0',
};

export interface Instruction {
  readonly name: string;
  readonly text: string;
}

/** The instructions of the Dockerfile, continued lines joined, stage by stage. */
export function readDockerStages(): readonly (readonly Instruction[])[] {
  const text = readFileSync(join(projectRoot(), 'Dockerfile'), 'utf8').replaceAll('\\\n', ' ');
  const stages: Instruction[][] = [];
  for (const line of text.split('\n')) {
    const match = /^([A-Z]+)\s+(.*)$/.exec(line);
    if (match === null) continue;
    const instruction = { name: match[1] as string, text: (match[2] as string).replaceAll(/\s+/g, ' ') };
    if (instruction.name === 'FROM') stages.push([]);
    stages.at(-1)?.push(instruction);
  }
  return stages;
}

/** `["a", "b"]` of a CMD, an ENTRYPOINT or a HEALTHCHECK. */
export function execForm(text: string): readonly string[] {
  return JSON.parse(text.slice(text.indexOf('['))) as string[];
}

/** What a stage copies from the build context, by place in the image (relative to its WORKDIR). */
export function copiesFromContext(stage: readonly Instruction[]): ReadonlyMap<string, string> {
  const copied = new Map<string, string>();
  for (const { name, text } of stage) {
    if (name !== 'COPY' || text.startsWith('--from=')) continue;
    const words = text.split(' ');
    const to = words.at(-1) as string;
    for (const from of words.slice(0, -1)) copied.set(to.endsWith('/') ? join(to, basename(from)) : to, from);
  }
  return copied;
}
