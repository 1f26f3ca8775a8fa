import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { agentTokens } from '../../compat/acl/agent-tokens.ts';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { findGateways } from '../../migration/swap/find-gateways.ts';
import { blocks, type Finding } from '../../migration/swap/findings.ts';
import { Gateways } from '../../migration/swap/gateways.ts';
import { nodeToken } from '../../migration/swap/inspect.ts';
import {
  checkUnitForFinish,
  finishUnits,
  hasUnits,
  isUnitFinished,
} from '../../migration/swap/server/consul-units.ts';
import { loadServerFiles } from '../../migration/swap/server/server-files.ts';
import { SwapRecord } from '../../migration/swap/server/swap-record.ts';
import { isSwapped } from '../../migration/swap/take-over.ts';
import { systemClock } from '../../src/io/host/clock.ts';
import { until } from '../../src/kernel/clock.ts';
import { ok } from '../../src/kernel/result.ts';
import { done, passes, refusal, refusedCode } from './findings-text.ts';

// `swap -finish`, the last step on a machine: from then on the site's own consul.service runs Grapevine, and Consul never starts.
// bin/consul-unit.sh changes the units. This file decides whether the machine may take the step.

/** The gateway notices within seconds that Consul is off. */
const consulOffMsMax = 10_000;

/** `config`: undefined on a machine without Consul's files, or that has taken the step. Returns the exit code. @throws StartupError */
export async function finishMachine(config: AgentConfig | undefined, dryRun: boolean): Promise<number> {
  if (process.getuid?.() !== 0) return refusal("only root may change Consul's unit: use sudo");
  if (config === undefined && hasUnits() && !isUnitFinished())
    return refusal("this machine is swapped, and has no files in /etc/consul.d: pass Consul's -config-dir");
  const ofAgent = config === undefined ? [] : await (config.server ? serverFindings : hostFindings)(config);
  if (!passes([...ofAgent, ...(await checkUnitForFinish())], false)) return refusedCode;
  if (dryRun) return done('consul.service can run Grapevine on this machine.');
  await finishUnits();
  return done(
    'consul.service runs Grapevine on this machine from now on. Manage that unit, and no longer grapevine-agent.',
  );
}

async function serverFindings(config: AgentConfig): Promise<readonly Finding[]> {
  const record = new SwapRecord((await loadServerFiles(config.loadOptions)).gateway);
  if (record.read() === undefined) return unswappedFindings(config);
  if (record.read() === 'final') await until(systemClock, () => record.read() !== 'final', consulOffMsMax);
  if (record.read() === 'consul-off') return [];
  return [
    blocks(
      'this server still needs Consul, or Consul still runs: run "grapevine migrate finish", and turn Consul off as that command says',
    ),
  ];
}

async function hostFindings(given: AgentConfig): Promise<readonly Finding[]> {
  if (!isSwapped(given)) return unswappedFindings(given);
  const found = given.gateways.length > 0 ? ok(given) : await findGateways(given, undefined);
  const facts = found.ok ? await new Gateways(found.value).hostFacts(nodeToken(agentTokens(given))) : found;
  if (!facts.ok) return [blocks(`the gateways do not say whether the migration is finished: ${facts.error}`)];
  return facts.value === undefined || facts.value.phase === 'final'
    ? []
    : [blocks('the migration is not finished: run "grapevine migrate finish" first')];
}

/** A machine on which no agent has ever run may take the step at any time. */
function unswappedFindings({ dataDir = '' }: AgentConfig): readonly Finding[] {
  return ['raft', 'serf'].some((name) => existsSync(join(dataDir, name)))
    ? [
        blocks(
          `${dataDir} has the data of Consul's agent, and this machine is not swapped: run "systemctl start grapevine-agent" first`,
        ),
      ]
    : [];
}
