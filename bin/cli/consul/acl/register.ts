import type { Command } from 'commander';
import { Misuse, during } from '../../shared/failure.ts';
import { boolFlag } from '../../shared/flags.ts';
import { addConsulCommand, addGroup } from '../command.ts';
import { readDataSource } from '../data-source.ts';
import { addAuthMethod } from './auth-method.ts';
import { addBindingRule } from './binding-rule.ts';
import { addPolicy, rulesOfToken } from './policy.ts';
import { addRole } from './role.ts';
import { addToken, shownToken } from './token.ts';

export function registerAcl(program: Command): void {
  const acl = addGroup(program, 'acl', 'Manage tokens, policies and roles');
  for (const add of [addAuthMethod, addBindingRule, addPolicy, addRole, addToken]) add(acl);
  addConsulCommand<object>(acl, 'bootstrap', {
    summary: 'Create the first token',
    description: 'Creates the first token, which may do everything. It can be done once.',
    asks: 'datacenter',
    run: async ({ api }) => {
      const token = await during(
        'Failed ACL bootstrapping',
        api().json<Parameters<typeof shownToken>[0]>('PUT', '/v1/acl/bootstrap'),
      );
      return { text: shownToken(token), json: token };
    },
  });
  addConsulCommand<object>(acl, 'set-agent-token', {
    summary: 'Give a gateway a token of its own',
    description:
      'Sets a token that the gateway itself uses, until it starts again. TYPE is default, agent, master or replication.',
    operands: 'TYPE TOKEN',
    asks: 'agent',
    run: async ({ operands, api }) => {
      if (operands.length === 0) throw new Misuse('Error! Missing TYPE and TOKEN arguments');
      if (operands.length === 1) throw new Misuse('Error! MISSING TYPE argument');
      const [type = '', token = '', ...more] = operands;
      if (more.length > 0) {
        throw new Misuse(`Error! Too many arguments (expected 2, got ${operands.length})`);
      }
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
  ['master', 'master'],
  ['recovery', 'recovery'],
  ['replication', 'replication'],
]);
