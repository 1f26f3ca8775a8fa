import { visible } from './text.ts';

export function Tags({ of }: { readonly of: readonly string[] | null }) {
  if (of === null || of.length === 0) return null;
  return (
    <span class="chips tags">
      {of.map((tag) => (
        <span key={tag} class="chip">
          {visible(tag)}
        </span>
      ))}
    </span>
  );
}

export function MetaList({ of }: { readonly of: Readonly<Record<string, string>> | null }) {
  const entries = Object.entries(of ?? {});
  if (entries.length === 0) return null;
  return (
    <dl class="meta">
      {entries.map(([name, value]) => (
        <div key={name}>
          <dt>{visible(name)}</dt>
          <dd>{visible(value)}</dd>
        </div>
      ))}
    </dl>
  );
}
