import type { Command } from 'commander';
import { Misuse, during } from '../../../compat/client/failure.ts';
import { boolFlag } from '../../../compat/client/flags.ts';
import type { ApiFlags } from '../../../compat/client/api.ts';
import { addConsulCommand, addGroup, warnOfDatacenterFlags } from '../command.ts';
import { readDataSource } from '../data-source.ts';
import { addAuthMethod } from './auth-method.ts';
import { addBindingRule } from './binding-rule.ts';
import { asStruct } from './json.ts';
import { addPolicy, rulesOfToken } from './policy.ts';
import { addRole } from './role.ts';
import { addTemplatedPolicy } from './templated-policy.ts';
import { addToken, shownToken } from './token.ts';

export function registerAcl(program: Command): void {
  const acl = addGroup(program, 'acl', 'Manage tokens, policies and roles');
  for (const add of [addAuthMethod, addBindingRule, addPolicy, addRole, addTemplatedPolicy, addToken])
    add(acl);
  addConsulCommand<object>(acl, 'bootstrap', {
    summary: 'Create the first token',
    description:
      'Creates the first token, which may do everything. It can be done once.\nFILE holds the secret that it is to have; - reads it from stdin.',
    operands: '[FILE]',
    asks: 'datacenter',
    run: async ({ operands: [file, ...more], api }) => {
      if (more.length > 0) throw new Misuse('This command takes up to one argument');
      const BootstrapSecret =
        file &&
        readDataSource(file === '-' ? file : `@${file}`, 'Error reading provided token: ')
          .toString()
          .trim();
      const token = await during(
        'Failed ACL bootstrapping',
        api().json<Parameters<typeof shownToken>[0]>(
          'PUT',
          '/v1/acl/bootstrap',
          BootstrapSecret ? { body: { BootstrapSecret } } : {},
        ),
      );
      return { text: shownToken(token), json: asStruct('bootstrapToken', token) };
    },
  });
  addConsulCommand<ApiFlags>(acl, 'set-agent-token', {
    summary: 'Give a gateway a token of its own',
    description:
      'Sets a token that the gateway itself uses. TYPE is default, agent, recovery, replication, dns or\n' +
      'config_file_service_registration. TOKEN is the secret, @file, or - for stdin.',
    operands: 'TYPE TOKEN',
    asks: 'datacenter',
    run: async ({ flags, operands, api }) => {
      warnOfDatacenterFlags(flags);
      if (operands.length === 0) throw new Misuse('Error! Missing TYPE and TOKEN arguments');
      const [type = '', given, ...more] = operands;
      if (given === undefined)
        throw new Misuse(
          agentTokens.has(type) ? 'Error! Missing TOKEN argument' : 'Error! MISSING TYPE argument',
        );
      if (more.length > 0) throw new Misuse(`Error! Too many arguments: expected 2 got ${operands.length}`);
      // A secret with the line break of its file would match no token.
      const token = readDataSource(given, 'Error! ').toString().trim();
      const path = agentTokens.get(type);
      if (path === undefined) throw new Misuse('Unknown token type');
      await during(
        `Failed to set ACL token ${JSON.stringify(type)}`,
        api().done('PUT', `/v1/agent/token/${path}`, { body: { Token: token } }),
      );
      return { text: `ACL token ${JSON.stringify(type)} set successfully`, json: { Type: type } };
    },
  });
  addConsulCommand<{ readonly tokenAccessor?: boolean; readonly tokenSecret?: boolean }>(
    acl,
    'translate-rules',
    {
      summary: 'Translate rules of legacy tokens',
      description:
        'Prints rules of legacy tokens in the present language. RULES are the rules, @file, or - for stdin.',
      operands: 'RULES',
      asks: 'datacenter',
      flags: [
        boolFlag('token-accessor', 'RULES is the accessor id of a token.'),
        boolFlag('token-secret', 'RULES is the secret of a token.'),
      ],
      run: async ({ flags, operands, api }) => {
        if (operands.length === 0) throw new Misuse('Error! Missing TRANSLATE argument');
        if (operands.length > 1)
          throw new Misuse(`Error! Too many arguments: expected 1 got ${operands.length}`);
        const rules = readDataSource(operands[0] ?? '', 'Error! ');
        const translated =
          flags.tokenAccessor === true || flags.tokenSecret === true
            ? await rulesOfToken(api(), rules.toString(), flags.tokenSecret === true)
            : (
                await during(
                  'Error translating rules',
                  api().done('POST', '/v1/acl/rules/translate', { body: rules }),
                )
              ).toString();
        return { text: translated, json: { Rules: translated } };
      },
    },
  );
}

const agentTokens: ReadonlyMap<string, string> = new Map([
  ['default', 'default'],
  ['agent', 'agent'],
  ['master', 'agent_master'],
  ['recovery', 'agent_recovery'],
  ['dns', 'dns'],
  ['config_file_service_registration', 'config_file_service_registration'],
  ['replication', 'replication'],
]);
