import type { Copy } from '../consul.ts';
import { Chip } from './chip.tsx';
import { List } from './list.tsx';
import { visible } from './text.ts';
import { plural } from '../../../compat/text/format.ts';

/** What this datacenter follows of others. Shows nothing if it follows none. */
export function Copies({ copies = [] }: { readonly copies: readonly Copy[] | undefined }) {
  if (copies.length === 0) return null;
  return (
    <>
      <h2>Copies from other datacenters</h2>
      <List
        label="Copies from other datacenters"
        rows={copies}
        keyOf={({ Home, Of, Prefix }) => `${Home} ${Of} ${Prefix}`}
        empty="No copies"
        columns={[
          { title: 'Copy', cell: (copy) => <strong>{nameOf(copy)}</strong> },
          { title: 'Home', cell: ({ Home }) => visible(Home) },
          {
            title: 'Age',
            cell: ({ AgeMs }) => (AgeMs === null ? 'incomplete' : `${(AgeMs / 1000).toFixed(1)} s`),
          },
          { title: 'Rows', cell: ({ Rows }) => String(Rows) },
          { title: 'Budget used', cell: ({ BudgetUse }) => `${Math.round(BudgetUse * 100)}%` },
          { title: 'State', cell: (copy) => <State copy={copy} /> },
        ]}
      />
      {copies
        .filter(({ Problem, Skipped }) => Problem !== '' || Skipped > 0)
        .map((copy) => (
          <p class="hint" key={`${copy.Home} ${copy.Of} ${copy.Prefix}`}>
            <strong>{nameOf(copy)}</strong> from {visible(copy.Home)}:{' '}
            {visible(copy.Problem || copy.SkippedExample)}
          </p>
        ))}
    </>
  );
}

function nameOf({ Of, Prefix }: Copy): string {
  return Of === 'keys' ? visible(Prefix) : Of === 'acl' ? 'ACLs' : 'Services';
}

function State({ copy: { Problem, Skipped, AgeMs } }: { readonly copy: Copy }) {
  if (Problem !== '') return <Chip tone="bad">stalled</Chip>;
  if (Skipped > 0) return <Chip tone="bad">{plural(Skipped, 'row')} skipped</Chip>;
  return (AgeMs ?? Infinity) < 10_000 ? (
    <Chip tone="good">following</Chip>
  ) : (
    <Chip tone="unknown">behind</Chip>
  );
}
