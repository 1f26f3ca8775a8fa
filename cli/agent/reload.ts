import type { Command } from 'commander';
import { addConsulCommand } from '../consul/command.ts';
import { during } from '../../compat/client/failure.ts';

export function registerReload(program: Command): void {
  addConsulCommand<object>(program, 'reload', {
    summary: 'Read the configuration again',
    description:
      'Makes a running gateway read its configuration files again: services, checks, log level. SIGHUP does the same.',
    asks: 'agent',
    flagsAnywhere: true,
    run: async ({ api }) => {
      await during('Error reloading', api().done('PUT', '/v1/agent/reload'));
      return { text: 'Configuration reload triggered', json: true };
    },
  });
}
