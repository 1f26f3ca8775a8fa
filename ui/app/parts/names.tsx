import { visible } from './text.ts';

const namedMax = 50;

/** The keys, tokens or roles that a question is about. */
export function Names({ of }: { readonly of: readonly string[] }) {
  if (of.length === 0) return null;
  return (
    <ul class="actions">
      {of.slice(0, namedMax).map((name) => (
        <li key={name}>
          <code>{visible(name)}</code>
        </li>
      ))}
      {of.length > namedMax && <li>and {(of.length - namedMax).toLocaleString('en')} more</li>}
    </ul>
  );
}
