import { tooLarge } from '../../../../compat/proxy/bodies.ts';
import type {
  NoAnswer,
  SourceAnswer,
  SourceQuestion,
} from '../../../../migration/consul/proxy/source-proxy.ts';
import type { SourceAsker } from '../../../../migration/consul/proxy/source-proxy.ts';
import type { KvEntry } from '../../../../migration/consul/read/consul-reader.ts';
import { must } from '../../../../src/kernel/assert.ts';
import { asAnswer, respond, type FakeReply } from '../../fake-consul/api.ts';
import { FakeConsul } from '../../fake-consul/fake-consul.ts';

/** The fake Consul as the `SourceAsker` of shadow reads. */
export class SourceDouble extends FakeConsul implements SourceAsker {
  override index = 100;
  /** All paths that were asked for, in order. */
  readonly asked: string[] = [];
  /** Called before each question is answered. */
  before: (path: string) => void | Promise<void> = () => undefined;
  /** Changes answers on their way out. */
  tamper: (path: string, answer: FakeReply) => FakeReply | NoAnswer = (_, answer) => answer;

  put(key: string, value: string, more: Partial<KvEntry> = {}): KvEntry {
    this.set(key, value, more);
    return must(this.entries.get(key));
  }

  async ask({ path, bytesMax = Infinity }: SourceQuestion): Promise<SourceAnswer | NoAnswer> {
    this.asked.push(path);
    await this.before(path);
    const answer = this.answer(path);
    if ('kind' in answer) return answer;
    if (answer.body.length > bytesMax) return { kind: 'unknown', why: tooLarge };
    return asAnswer(answer);
  }

  answer(path: string): FakeReply | NoAnswer {
    return this.tamper(path, respond(this, 'GET', path));
  }
}
