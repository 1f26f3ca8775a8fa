import { cutSections, missedText, type Cuts } from '../../../compat/incident/clients/cut-text.ts';
import { useLive } from '../live.ts';
import { Notes, Prose } from './prose.tsx';

/** Each look asks every gateway. */
const everyMs = 30_000;

/** What a cut would cost each region, as in `grapevine status`. */
export function CutCosts() {
  const cuts = useLive<{ readonly Cuts?: Cuts }>('/v1/grapevine/status?cuts', everyMs).value?.Cuts;
  if (cuts === undefined || cuts.Regions.length === 0) return null;
  return (
    <section class="card" aria-label="What a cut would cost">
      <h3>What a cut would cost</h3>
      {cutSections(cuts).map(({ title, lines }) => (
        <div key={title}>
          <p>{title}</p>
          {lines.length > 0 && (
            <ul>
              {lines.map((line) => (
                <li key={line}>
                  <Prose text={line} />
                </li>
              ))}
            </ul>
          )}
        </div>
      ))}
      <Notes of={missedText(cuts)} />
    </section>
  );
}
