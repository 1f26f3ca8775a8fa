import { expect, test } from '@jest/globals';
import type { AgentConfig } from '../../../compat/config/agent-config.ts';
import { fragmentSchema } from '../../../compat/config/config-schema.ts';
import { noOptions } from '../../../compat/config/load-options.ts';
import { mergeFragments } from '../../../compat/config/merge-fragments.ts';
import { keysOf } from '../../../compat/config/schema-keys.ts';
import { shapeOf } from '../../../compat/config/schema-kinds.ts';
import { loadServerFiles } from '../../../migration/swap/server/server-files.ts';
import { must } from '../../../src/kernel/assert.ts';
import { file, loadJson } from './loading.ts';

// Operators delete what `validate` calls "without effect", also when it has seen only Consul's files.

const ignored = keysOf(fragmentSchema).flatMap((key) => (key.ignored ? key.name : []));

/** A value of a schema with every field set. */
function valueOf(schema: object, flag: boolean): unknown {
  const shape = shapeOf(schema);
  if (shape.kind === 'list') return [valueOf(shape.element, flag)];
  if (shape.kind === 'map') return { name: valueOf(shape.value, flag) };
  if (shape.kind === 'leaf') return { boolean: flag, number: 4711 }[shape.type] ?? '47s';
  return Object.fromEntries(
    Object.entries(shape.fields).map(([name, field]) => [name, valueOf(field, flag)]),
  );
}

/** A configuration that sets only this key. */
function setting(key: string, flag: boolean, schema: object = fragmentSchema): object {
  const shape = shapeOf(schema);
  const fields = shape.kind === 'object' ? shape.fields : {};
  if (fields[key] !== undefined) return { [key]: valueOf(fields[key], flag) };
  const [block = '', ...rest] = key.split('.');
  return { [block]: setting(rest.join('.'), flag, must(fields[block])) };
}

const common = {
  data_dir: '/var/lib/x',
  bind_addr: '127.0.0.1',
  ca_file: '/ca.pem',
  cert_file: '/cert.pem',
  key_file: '/key.pem',
  enable_agent_tls_for_checks: true,
  acl: { enabled: true },
};
const forHosts = { grapevine: { listen_for_hosts: true } };

const machine = (config: object) => (more: object) =>
  loadJson(mergeFragments({ ...common, ...config }, more));

const machines: Readonly<Record<string, (more: object) => Promise<AgentConfig>>> = {
  'a gateway that is no server': machine({ ports: { https: 8501 } }),
  'a migrating server': machine({ server: true, migration: { source: ['https://127.0.0.1:8501'] } }),
  'a server that admits any host': machine({ server: true, ...forHosts }),
  'a server that admits hosts by certificates': machine({ server: true, verify_incoming: true, ...forHosts }),
  'a light agent': machine({ grapevine: { gateways: ['https://127.0.0.1:8310'] } }),
  'a swapped server': async (more) => {
    const configs = [mergeFragments({ ...common, server: true }, more), forHosts];
    const paths = await Promise.all(configs.map((config) => file(JSON.stringify(config))));
    return (await loadServerFiles({ ...noOptions, paths })).gateway;
  },
};

/** Without the fields that only repeat the files: for a reload, for `/v1/agent/self`, and for what a swap says about Consul's ports. */
function resolved(config: AgentConfig): string {
  const files = { given: 0, ignoredKeys: 0, warnings: 0, sources: 0, loadOptions: 0 };
  const ports = { ...config.ports, grpc: 0, grpcTls: 0 };
  return JSON.stringify({
    ...config,
    ...files,
    ports,
    disableHostNodeId: 0,
    http: { ...config.http, enableDebug: 0 },
  });
}

test.each(Object.entries(machines))(
  'no key that is called ignored changes a setting of %s',
  async (_, load) => {
    const without = resolved(await load({}));
    const effective = new Set<string>();
    for (const key of [...ignored, 'enable_script_checks']) {
      for (const flag of [true, false])
        if (resolved(await load(setting(key, flag))) !== without) effective.add(key);
    }
    expect(ignored.length).toBeGreaterThan(100);
    expect([...effective]).toEqual(['enable_script_checks']);
  },
);
