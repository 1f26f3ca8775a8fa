import { withGateway, type JsonFlag } from '../fleet/fleet-client.ts';
import type { ClientFlags } from '../../compat/client/client-flags.ts';

export type MigrateFlags = ClientFlags & JsonFlag;

const base = '/v1/grapevine/migration';

/** Exit code of a request that could not be carried out as things are: red gates, a step called off, a difference. */
const notDone = 1;

/** Asks a gateway and prints its response. `failed`: begins the line about a failure. Returns the exit code. */
// oxlint-disable-next-line no-unnecessary-type-parameters -- the gateway is trusted to respond in this form
export function showAnswer<T>(
  flags: MigrateFlags,
  failed: string,
  question: string,
  render: (body: T) => string,
): Promise<number> {
  const path = `${base}/${question}`;
  return withGateway(flags, failed, async (api) => {
    if (flags.json === true) return api.ownText(path);
    return render(await api.own<T>('GET', path));
  });
}

/** As `showAnswer`, for a command that changes the migration. `isDone`: whether the response says that it was carried out. */
export async function sendCommand<T>(
  flags: MigrateFlags,
  failed: string,
  command: string,
  body: object,
  render: (answer: T) => string,
  isDone: (answer: T) => boolean = () => true,
): Promise<number> {
  let done = true;
  const code = await withGateway(flags, failed, async (api) => {
    const answer = await api.own<T>('PUT', `${base}/${command}`, body);
    done = isDone(answer);
    return flags.json === true ? JSON.stringify(answer, null, 2) : render(answer);
  });
  return code === 0 && !done ? notDone : code;
}
