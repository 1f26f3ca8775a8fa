import { shellWord } from '../../compat/text/format.ts';
import { restartText } from './in-place.ts';
import type { ThisServer } from './this-server.ts';
import type { Step } from './way.ts';

// The steps of a migration where Consul does not run as consul.service, and so no unit can take its user and flags.

const ownFile = '/etc/grapevine-agent.hcl';

const has = ({ commands }: Step, text: string): boolean => commands.some((command) => command.includes(text));

/** Replaces the step that swaps the hosts by a text. */
function withHostsText(steps: readonly Step[], text: string): readonly Step[] {
  return steps.map((step) =>
    step.text.includes('Swap the hosts')
      ? { ...step, text: step.text.replace(/Swap the hosts.*/s, () => text), commands: [] }
      : step,
  );
}

/** `hostsFile`: the file that names separate gateways. */
export function hostsUnder(supervisor: string, steps: readonly Step[], hostsFile?: string): readonly Step[] {
  const more = hostsFile === undefined ? '' : `, and -config-file for a copy of ${hostsFile}`;
  return withHostsText(
    steps,
    `Swap the hosts. On each, keep ${supervisor} from starting Consul again${supervisor === 'runsv' ? ' ("sv once", and a file named down)' : ''}. ` +
      `Then add a service that runs "grapevine swap" as Consul's user, with the flags of Consul's agent${more}. Try it with -dry-run first, and from then ` +
      `on send reloads to that service. The swap ends the host's sessions: see "A plain swap" in docs/light-agents.md.`,
  );
}

export function hostsInContainers(steps: readonly Step[], hostsFile: string): readonly Step[] {
  return withHostsText(
    steps,
    `Replace the hosts' agents, one at a time. Stop Consul's container, and start Grapevine's image with the same files and command, and with ${hostsFile} ` +
      `in /consul/config. That ends the host's sessions, and its programs must register again. For Kubernetes, see "Migrate on Kubernetes" in ` +
      'docs/install.md. For a host with consul.service, see "With systemd" in docs/light-agents.md.',
  );
}

export function inPlaceUnder(
  supervisor: string,
  steps: readonly Step[],
  { user, flags }: ThisServer,
): readonly Step[] {
  const words = flags.map((word, at) =>
    /^--?(encrypt|hcl)$/.test(flags[at - 1] ?? '')
      ? 'VALUE'
      : word.replace(/^(--?(?:encrypt|hcl)=).*/s, '$1VALUE'),
  );
  const swap = ['grapevine swap', ...words.map(shellWord), `-config-file=${ownFile}`].join(' ');
  return hostsUnder(supervisor, steps).map((step) => {
    if (has(step, ownFile))
      return {
        ...step,
        text:
          `${step.text} Consul runs under ${supervisor}. The commands have its flags on this server: change those that differ on the others. ` +
          `After the copy, give each server a service that runs this as ${user}, in Consul's working directory: ${swap}`,
        commands: step.commands
          .filter((command) => command.includes(ownFile))
          .map((command) => command.replace('install -D', () => `install -o ${shellWord(user)} -D`)),
      };
    if (has(step, 'swap -take-ports'))
      return {
        ...step,
        text:
          step.text.replace(restartText, '') +
          " Each command prints a flag for Consul's service, and how to restart it. Until the finish, send reloads to the gateway's service, which also reloads Consul.",
        commands: step.commands.map((command) =>
          command.replace(/sudo grapevine swap.*/, () =>
            shellWord(`sudo -u ${shellWord(user)} ${swap} -take-ports`),
          ),
        ),
      };
    return has(step, 'migrate finish')
      ? {
          ...step,
          text: `${step.text} Those are for systemd. In their place, stop Consul's service on each server, and keep ${supervisor} from starting it again.`,
        }
      : step;
  });
}
