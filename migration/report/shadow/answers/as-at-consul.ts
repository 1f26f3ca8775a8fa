import type { Asker, ResponseCount } from '../../../../compat/wire/response-counts.ts';
import type { AnswerComparison } from './compare-answers.ts';
import type { GatewayReader } from './gateway-reader.ts';
import { asQuestion, readKindOf, type Question } from './question.ts';

interface Sides {
  readonly asked: GatewayReader['asked'];
  readonly look: (question: Question) => Promise<AnswerComparison | undefined>;
  readonly datacenter: string;
}

/** See `AskConsul`. A read is repeated on both sides with the client's token, whether or not it is sampled. */
export async function isAsAtConsul(
  { asked, look, datacenter }: Sides,
  { by, kind, outcome }: ResponseCount,
  { method, url = '', caller, token = '', isDenied }: Asker,
): Promise<boolean | undefined> {
  if (by === 'consul') return true;
  try {
    const request =
      method === 'GET' && caller && asked({ method, url, body: new Uint8Array(), caller, token })?.request;
    const read = request ? readKindOf(request, datacenter) : undefined;
    const question = request && read && asQuestion(request, read);
    // A write cannot be repeated, but Consul's own policies have refused it. A request to the agent names another node at Consul.
    if (!question) return (outcome === '403' || isDenied === true) && kind !== 'agent' ? true : undefined;
    const verdict = await look(question);
    if (verdict?.kind === 'differs') return verdict.difference === 'access' ? false : undefined;
    return verdict === undefined || verdict.kind === 'undecided' ? undefined : true;
  } catch {
    // The URL is malformed, or the gateway stops. The refusal then stays unexplained.
    return undefined;
  }
}
