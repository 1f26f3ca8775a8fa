import type { ConsulReader, NodeReading } from '../../../migration/consul/read/consul-reader.ts';
import { FakeConsul } from './fake-consul.ts';

/** The fake Consul as a `ConsulReader`. It forgets tombstones at once, so the index of a list can fall. */
export class FakeReader extends FakeConsul implements ConsulReader {
  readonly address = 'fake';
  /** Reads of single keys so far. */
  gets = 0;
  /** Called before each read, to change things between two reads. */
  beforeRead: (what: 'keys' | 'list' | 'get', key: string) => void = () => undefined;

  readonly keys: ConsulReader['keys'] = async (prefix, separator) => {
    this.beforeRead('keys', prefix);
    return { kind: 'keys', meta: this.metaAt(this.index), names: this.names(prefix, separator) };
  };

  readonly list: ConsulReader['list'] = async (prefix) => {
    this.beforeRead('list', prefix);
    const entries = this.under(prefix);
    this.reap();
    const index = this.prefixIndex(prefix);
    return {
      kind: 'list',
      meta: this.metaAt(index),
      indexIsTable: prefix === '',
      entries,
      bytes: entries.length * 100,
    };
  };

  readonly get: ConsulReader['get'] = async (key) => {
    this.beforeRead('get', key);
    this.gets += 1;
    const entry = this.entries.get(key) ?? null;
    return { kind: 'read', meta: this.metaAt(entry?.modifyIndex ?? this.index), entry };
  };

  /** Nodes that are listed, without details. */
  nodeNames: readonly string[] = [];
  readonly nodes: ConsulReader['nodes'] = async () => ({
    meta: this.metaAt(this.index),
    names: this.nodeNames,
  });
  readonly node: ConsulReader['node'] = async (): Promise<NodeReading> => {
    const meta = this.metaAt(this.index);
    return { node: null, services: new Map(), checks: new Map(), servicesMeta: meta, checksMeta: meta };
  };
  readonly serviceNames = this.nodes;
  readonly catalogList: ConsulReader['catalogList'] = () => Promise.reject(new Error('it has no catalog'));
  readonly sessions: ConsulReader['sessions'] = async () => [];
  readonly self: ConsulReader['self'] = async () => this.selfAnswer;
  readonly servers: ConsulReader['servers'] = async () => [{ id: 'server-1', node: 's1' }];
}
