import type { ComponentChildren } from 'preact';
import { Chip } from '../parts/chip.tsx';
import { visible } from '../parts/text.ts';
import { ago } from './format.ts';
import type { View } from './status.ts';
import { plural } from '../../../compat/text/format.ts';

export type OverviewCommand = 'plan' | 'pause' | 'resume' | 'rehearse';

interface Props {
  readonly view: View;
  readonly mayCommand: boolean;
  readonly onCommand: (command: OverviewCommand) => void;
}

/** The source, copying, sessions and rehearsals, each in a line or two. */
export function Overview({ view, mayCommand, onCommand }: Props) {
  const { source, copier, copying, gateways, rehearsal } = view;
  const address = gateways.find((gateway) => gateway.hasSource && gateway.address !== null)?.address ?? null;
  const trouble = copying.problem ?? gateways.find((gateway) => gateway.trouble !== null)?.trouble ?? null;
  const canCommand = mayCommand && copier !== null;
  const button = (what: OverviewCommand, label: string, enabled = canCommand) => (
    <button type="button" class="small" disabled={!enabled} onClick={() => onCommand(what)}>
      {label}
    </button>
  );
  return (
    <section id="overview" class="facts" aria-label="Consul and replication">
      <Card name="Consul" button={button('plan', 'Plan…')}>
        <p class="value">
          {copying.otherCluster !== null ? (
            <Chip tone="bad">another cluster</Chip>
          ) : trouble !== null ? (
            <Chip tone="bad">error</Chip>
          ) : copying.isUp ? (
            <Chip tone="good">reachable</Chip>
          ) : (
            <Chip tone="unknown">not asked yet</Chip>
          )}
        </p>
        <p class="hint">{address === null ? 'not configured' : visible(address)}</p>
        {source !== null && (
          <p class="hint">
            Cluster <code>{visible(source.id)}</code>
            {(source.timeline ?? 0) > 0 && `, restored ${plural(source.timeline ?? 0, 'time')}`}
          </p>
        )}
      </Card>
      <Card
        name="Replication"
        button={
          copying.paused === null
            ? button('pause', 'Pause replication…')
            : button('resume', 'Resume replication', mayCommand)
        }
      >
        <p class="value">
          {copying.paused !== null ? (
            <Chip tone="unknown">paused</Chip>
          ) : copier === null ? (
            <Chip tone="bad">no gateway</Chip>
          ) : trouble !== null ? (
            <Chip tone="unknown">waits for Consul</Chip>
          ) : copying.running ? (
            <Chip tone="good">running</Chip>
          ) : (
            <Chip tone="off">idle</Chip>
          )}
        </p>
        {copier !== null && <p class="hint">at {visible(copier)}</p>}
      </Card>
      <Sessions gateways={gateways} />
      <Card name="Rehearsal" button={button('rehearse', 'Rehearse…')}>
        <p class="value">
          {rehearsal === null ? (
            'never'
          ) : (
            <Chip tone={rehearsal.ok ? 'good' : 'bad'}>{rehearsal.ok ? 'passed' : 'failed'}</Chip>
          )}
        </p>
        <p class="hint">
          {rehearsal === null
            ? 'A cutover needs one.'
            : `${ago(rehearsal.atMs)}${rehearsal.by === null ? '' : `, by ${visible(rehearsal.by)}`}`}
        </p>
      </Card>
    </section>
  );
}

function Card(props: {
  readonly name: string;
  readonly button?: ComponentChildren;
  readonly children: ComponentChildren;
}) {
  return (
    <div class="card fact">
      <h3>{props.name}</h3>
      {props.children}
      {props.button}
    </div>
  );
}

const sessionModes: Readonly<Record<string, string>> = {
  none: 'not asked yet',
  source: 'owned by Consul',
  paired: 'on both sides',
  here: 'owned by the gateways',
};

function Sessions({ gateways }: Pick<View, 'gateways'>) {
  const told = gateways.map(({ sessions }) => sessions).filter((each) => each !== null);
  const modes = [...new Set(told.map(({ mode }) => sessionModes[mode] ?? visible(mode)))];
  const problems = [...new Set(told.map(({ problem }) => problem).filter((each) => each !== null))];
  return (
    <Card name="Sessions">
      <p class="value">{modes.length === 0 ? 'not known' : modes.join(', ')}</p>
      <p class="hint">
        {plural(Math.max(0, ...told.map(({ paired }) => paired)), 'session is', 'sessions are')} paired
      </p>
      {problems.map((problem) => (
        <p key={problem} class="hint">
          <Chip tone="bad">error</Chip> {visible(problem)}
        </p>
      ))}
    </Card>
  );
}
