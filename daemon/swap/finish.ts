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
  stopConsul,
} from '../../migration/swap/server/consul-units.ts';
import { loadServerFiles } from '../../migration/swap/server/server-files.ts';
import { SwapRecord } from '../../migration/swap/server/swap-record.ts';
import { isSwapped } from '../../migration/swap/take-over.ts';
import { systemClock } from '../../src/io/host/clock.ts';
import { until } from '../../src/kernel/clock.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';
import { ok } from '../../src/kernel/result.ts';
import { done, passes, refusal, refusedCode } from './findings-text.ts';

// `swap -finish`, the last step on a machine: from then on the site's own consul.service runs Grapevine, and Consul never starts.
// bin/consul-unit.sh changes the units. This file decides whether the machine may take the step.

/** News of another datacenter's finish takes up to 10 s. */
const noticeMsMax = 20_000;

/** `config`: undefined on a machine without Consul's files, or that has taken the step. Returns the exit code. @throws StartupError */
export async function finishMachine(
  config: AgentConfig | undefined,
  { dryRun = false, timeoutMs }: { readonly dryRun?: boolean; readonly timeoutMs: number },
): Promise<number> {
  if (process.getuid?.() !== 0) return refusal("only root may change Consul's unit: use sudo");
  if (config === undefined && hasUnits() && !isUnitFinished())
    return refusal("this machine is swapped, and has no files in /etc/consul.d: pass Consul's -config-dir");
  const record = config?.server
    ? new SwapRecord((await loadServerFiles(config.loadOptions)).gateway)
    : undefined;
  const ofAgent =
    config === undefined ? [] : await (record ? serverFindings(config, record) : hostFindings(config));
  if (!passes([...ofAgent, ...(await checkUnitForFinish())], false)) return refusedCode;
  if (dryRun) return done('consul.service can run Grapevine on this machine.');
  if (record?.read() !== undefined && hasUnits()) {
    await stopConsul();
    if (!(await until(systemClock, () => record.read() === 'consul-off', timeoutMs)))
      throw new StartupError(
        'Consul is stopped, but the gateway has not noticed that: see "journalctl -u grapevine-agent", and repeat this command',
      );
  }
  await finishUnits();
  return done(
    'consul.service runs Grapevine on this machine from now on. Manage that unit, and no longer grapevine-agent.',
  );
}

async function serverFindings(config: AgentConfig, record: SwapRecord): Promise<readonly Finding[]> {
  if (record.read() === undefined) return unswappedFindings(config);
  const mayGoOn = (): boolean =>
    record.read() === 'consul-off' || (record.read() === 'final' && record.isConsulUnneeded && hasUnits());
  if (record.read() === 'final') await until(systemClock, mayGoOn, noticeMsMax);
  if (mayGoOn()) return [];
  return [
    blocks(
      'this server still needs Consul, or another datacenter does: run "grapevine migrate finish" in every datacenter. It says what is left',
    ),
  ];
}

async function hostFindings(given: AgentConfig): Promise<readonly Finding[]> {
  if (!isSwapped(given)) return unswappedFindings(given);
  const found = given.gateways.length > 0 ? ok(given) : await findGateways(given);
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
