import type { Command } from 'commander';
import { compileGoRegexp } from '../../compat/filter/go-regexp.ts';
import { CommandFailure, Misuse, during } from '../../compat/client/failure.ts';
import { textFlag } from '../../compat/client/flags.ts';
import { addConsulCommand } from './command.ts';

interface EventFlags {
  readonly name?: string;
  readonly node?: string;
  readonly service?: string;
  readonly tag?: string;
}

export function registerEvent(program: Command): void {
  addConsulCommand<EventFlags>(program, 'event', {
    summary: 'Fire an event',
    description:
      'Sends an event, with or without a payload, to the gateways of a datacenter, for those who watch for it.',
    operands: '[PAYLOAD]',
    asks: 'datacenter',
    flags: [
      textFlag('name', 'name', 'What happened.'),
      textFlag('node', 'regexp', 'Only for nodes whose name matches.'),
      textFlag('service', 'regexp', 'Only for nodes with a service whose name matches.'),
      textFlag('tag', 'regexp', 'Only for nodes where that service has a tag that matches.'),
    ],
    after: 'Example:\n  $ grapevine event -name=deploy v1.2.3',
    run: async ({ flags, operands, api }) => {
      if ((flags.name ?? '') === '') throw new Misuse('Event name must be specified');
      if (operands.length > 1) throw new Misuse('Too many command line arguments.');
      for (const filter of ['node', 'service', 'tag'] as const) checkFilter(filter, flags[filter]);
      if ((flags.tag ?? '') !== '' && (flags.service ?? '') === '') {
        throw new Misuse('Cannot provide tag filter without service filter.');
      }
      const event = await during(
        'Error firing event',
        api().json<{ readonly ID: string }>('PUT', `/v1/event/fire/${encodeURIComponent(flags.name ?? '')}`, {
          query: { node: flags.node, service: flags.service, tag: flags.tag },
          body: Buffer.from(operands[0] ?? ''),
        }),
      );
      return { text: `Event ID: ${event.ID}`, json: event };
    },
  });
}

function checkFilter(name: string, filter = ''): void {
  const compiled = compileGoRegexp(filter);
  if (!compiled.ok)
    throw new CommandFailure(`Failed to compile ${name} filter regexp: ${compiled.error.text}`);
}
