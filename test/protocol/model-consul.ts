import type { SourceAnswer, SourceQuestion } from '../../migration/consul/proxy/source-proxy.ts';

interface Entry {
  readonly value: string;
  readonly createIndex: number;
  readonly modifyIndex: number;
}

interface Operation {
  readonly Verb: string;
  readonly Key: string;
  readonly Value?: string;
  readonly Index?: number;
}

/** As much of Consul's KV API as gateways use of it in a scenario: reads of keys, and transactions. */
export class ModelConsul {
  readonly #entries = new Map<string, Entry>();
  #index = 10;

  put(key: string, value: string): void {
    this.#index += 1;
    this.#set(key, value);
  }

  /** Answers a request, and tells in a few words what was asked and answered. */
  answer({ path, body }: SourceQuestion): {
    readonly asked: string;
    readonly told: string;
    readonly answer: SourceAnswer;
  } {
    const [name = '', query = ''] = path.split('?');
    if (name === '/v1/txn')
      return this.#txn(JSON.parse(String(body)) as readonly { readonly KV: Operation }[]);
    if (name === '/v1/catalog/service/consul') {
      return {
        asked: 'list servers',
        told: 'consul-1',
        answer: answerOf(200, this.#index, [{ Node: 'consul-1' }]),
      };
    }
    if (name === '/v1/catalog/datacenters')
      return { asked: 'list datacenters', told: 'dc1', answer: answerOf(200, this.#index, ['dc1']) };
    const key = decodeURIComponent(name.slice('/v1/kv/'.length));
    const isList = query.includes('recurse');
    const found = [...this.#entries].filter(([each]) => (isList ? each.startsWith(key) : each === key));
    return {
      asked: `read ${key}${isList ? '*' : ''}`,
      told: found.length === 0 ? 'not found' : found.map(([each, { value }]) => `${each}=${value}`).join(' '),
      answer: answerOf(found.length === 0 ? 404 : 200, this.#index, found.map(shown)),
    };
  }

  #txn(operations: readonly { readonly KV: Operation }[]): ReturnType<ModelConsul['answer']> {
    const asked = `txn ${operations.map(({ KV: op }) => operationText(op)).join(', ')}`;
    const errors = operations.flatMap(({ KV: { Verb, Key, Index } }, at) => {
      const held = this.#entries.get(Key)?.modifyIndex;
      const fits = Verb === 'check-index' ? held === Index : Verb !== 'cas' || (held ?? 0) === Index;
      return fits
        ? []
        : [{ OpIndex: at, What: `failed index check for key "${Key}", current modify index ${held}` }];
    });
    if (errors.length > 0) {
      const told = `refused: ${operationText(operations[errors[0]?.OpIndex ?? 0]?.KV)} fails`;
      return { asked, told, answer: answerOf(409, this.#index, { Results: null, Errors: errors }) };
    }
    this.#index += 1;
    const results = operations.map(({ KV: { Verb, Key, Value = '' } }) => {
      if (Verb !== 'check-index') this.#set(Key, Buffer.from(Value, 'base64').toString());
      return { KV: { ...shown([Key, this.#entries.get(Key) as Entry]), Value: null } };
    });
    return {
      asked,
      told: `done at index ${this.#index}`,
      answer: answerOf(200, this.#index, { Results: results, Errors: null }),
    };
  }

  #set(key: string, value: string): void {
    const createIndex = this.#entries.get(key)?.createIndex ?? this.#index;
    this.#entries.set(key, { value, createIndex, modifyIndex: this.#index });
  }
}

function operationText(operation: Operation | undefined): string {
  if (operation === undefined) return '';
  const { Verb, Key, Value = '', Index } = operation;
  if (Verb === 'check-index') return `${Key} is at index ${Index}`;
  return `${Verb} ${Key}=${Buffer.from(Value, 'base64').toString()}`;
}

function shown([key, { value, createIndex, modifyIndex }]: readonly [string, Entry]): object {
  return {
    LockIndex: 0,
    Key: key,
    Flags: 0,
    Value: Buffer.from(value).toString('base64'),
    CreateIndex: createIndex,
    ModifyIndex: modifyIndex,
  };
}

function answerOf(status: number, index: number, body: object): SourceAnswer {
  const headers: Readonly<Record<string, string>> = {
    'x-consul-index': String(index),
    'x-consul-knownleader': 'true',
  };
  return { kind: 'answer', status, header: (name) => headers[name], body: Buffer.from(JSON.stringify(body)) };
}
