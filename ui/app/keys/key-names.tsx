import { visible } from '../parts/text.ts';

const namedMax = 50;

/** The keys that a question is about. */
export function KeyNames({ keys }: { readonly keys: readonly string[] }) {
  if (keys.length === 0) return null;
  return (
    <ul class="actions">
      {keys.slice(0, namedMax).map((key) => (
        <li key={key}>
          <code>{visible(key)}</code>
        </li>
      ))}
      {keys.length > namedMax && <li>and {(keys.length - namedMax).toLocaleString('en')} more</li>}
    </ul>
  );
}
