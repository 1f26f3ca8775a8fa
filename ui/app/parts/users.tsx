import type { UsersBody } from '../../../compat/incident/bodies.ts';
import { plural } from '../../../compat/text/format.ts';
import { isDenied, useAnswer, type Live } from '../live.ts';
import { shownDatacenter } from '../place.ts';
import { Names } from './names.tsx';
import { Notes } from './prose.tsx';
import { visible } from './text.ts';

type Used = 'token' | 'prefix';

/** Asks who uses a token or a folder. `isSettled`: the result is there, or cannot be had. Only a datacenter's own gateways know it. */
export function useUsers(of: Used, name: string | undefined) {
  const isAsked = name !== undefined && shownDatacenter() === '';
  const parameter = of === 'token' ? 'accessor' : 'prefix';
  const live = useAnswer<UsersBody>(
    isAsked ? `/v1/grapevine/users?${parameter}=${encodeURIComponent(name)}` : undefined,
  );
  return { of, ...live, isSettled: !isAsked || (live.value ?? live.problem) !== undefined };
}

export function Users(props: Live<UsersBody> & { readonly of: Used; readonly isSettled: boolean }) {
  const { of, value, problem, isSettled } = props;
  if (!isSettled) return <p class="hint">Asking who uses it…</p>;
  if (value === undefined) {
    const why = isDenied(problem)
      ? `that needs operator:read${of === 'prefix' ? ', and key:read for the first three levels of the folder' : ''}`
      : (problem?.text ?? `only the gateways of ${shownDatacenter()} know that`);
    return <p class="hint">It is not known who uses it: {visible(why)}.</p>;
  }
  const names = [
    ...value.Settings.map(({ Gateway, Key }) => `gateway ${Gateway}, as ${Key}`),
    ...value.Clients.map(({ Host, Token, Description, IdleMinutes }) => {
      const token = of === 'token' || Token === '' ? '' : ` with the token ${Description ?? Token}`;
      const when = IdleMinutes < 2 ? 'just now' : `${plural(IdleMinutes, 'minute')} ago`;
      return `host ${Host}${token}, ${when}`;
    }),
  ];
  const what = of === 'token' ? 'this token' : `keys below ${visible(value.Name || '/')}`;
  return (
    <section aria-label="Users">
      <p class={names.length === 0 ? '' : 'notice'}>
        {names.length === 0 ? `The gateways have seen nobody use ${what}.` : `These use ${what}:`}
      </p>
      <Names of={names} />
      <Notes of={value.Notes} />
      <p class="hint">
        Only requests that reached a gateway of this datacenter are known
        {of === 'prefix' && ', and no reads of a whole folder above it'}.
      </p>
    </section>
  );
}
