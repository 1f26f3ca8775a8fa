import { shellWord } from '../../compat/text/format.ts';
import type { ThisServer } from './this-server.ts';
import type { Step } from './way.ts';

// The steps of a migration in place where no systemd runs Consul, and so no unit can take its user and flags.

const ownFile = '/etc/grapevine-agent.hcl';

export function withoutSystemd(
  steps: readonly Step[],
  { supervisor, uid, flags }: ThisServer,
): readonly Step[] {
  const words = flags.map((word, at) =>
    /^--?(encrypt|hcl)$/.test(flags[at - 1] ?? '')
      ? 'VALUE'
      : word.replace(/^(--?(?:encrypt|hcl)=).*/s, '$1VALUE'),
  );
  const swap = ['grapevine swap', ...words.map(shellWord), `-config-file=${ownFile}`].join(' ');
  const asConsul = `as Consul's user (${uid})`;
  return steps.map((step) => {
    const has = (text: string): boolean => step.commands.some((command) => command.includes(text));
    if (has(ownFile))
      return {
        ...step,
        text: `${step.text} Consul runs under ${supervisor}, so after the copy give each server a service there that runs this ${asConsul}: ${swap}`,
        commands: step.commands.flatMap((command) =>
          command.includes(ownFile) ? command.replace('install -D', `install -o ${uid} -D`) : [],
        ),
      };
    if (has('swap -take-ports'))
      return {
        ...step,
        text: `${step.text} Each command prints a flag for Consul's service, and how to restart it.`,
        commands: step.commands.map((command) =>
          command.replace(/sudo grapevine swap.*/, () => shellWord(`sudo -u '#${uid}' ${swap} -take-ports`)),
        ),
      };
    if (!has('systemctl start')) return step;
    return {
      ...step,
      text:
        `Swap the hosts. On each, keep ${supervisor} from restarting Consul, and add a service that runs "grapevine swap" with the flags of ` +
        `Consul's agent, ${asConsul}. That ends the host's sessions: see "A plain swap" in docs/light-agents.md.`,
      commands: [],
    };
  });
}
