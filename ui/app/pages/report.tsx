import { useEffect, useRef, useState } from 'preact/hooks';
import { askText, type Live } from '../live.ts';
import { Loaded } from '../parts/loaded.tsx';
import { base } from '../place.ts';
import { useMayWrite } from '../rights.ts';
import { token } from '../token.ts';
import { useWrite } from '../write.ts';
import { Field } from '../migration/confirm.tsx';
import { order } from '../migration/orders.ts';
import { RestartDialog } from '../migration/restart-dialog.tsx';
import { WriteFailure } from '../parts/write-dialog.tsx';

/** The consistency report of the fleet, as `grapevine migrate report` writes it. All gateways are asked, so it is made on request. */
export function ReportPage() {
  const secret = token.use();
  const [asked, setAsked] = useState(0);
  const [report, setReport] = useState<Live<string>>({});
  const [comparison, setComparison] = useState<string>();
  const [note, setNote] = useState('');
  const [reveals, setReveals] = useState(true);
  const [evidence, setEvidence] = useState('');
  const [typed, setTyped] = useState('');
  const [isRestarting, setRestarting] = useState(false);
  const mayOrder = useMayWrite('operator');
  const writer = useWrite();
  const query = new URLSearchParams({
    ...(reveals && { reveal: 'true' }),
    ...(evidence !== '' && { evidence }),
  }).toString();
  const refresh = (): void => setAsked((before) => before + 1);
  const gather = (event: Event): void => {
    event.preventDefault();
    const wanted = typed.trim();
    if (wanted === '') setEvidence('');
    else
      writer.send(order('report/probe', { evidence: wanted }), ({ kind }) => {
        if (kind !== 'done') return;
        setEvidence(wanted);
        refresh();
      });
  };
  const picker = useRef<HTMLInputElement>(null);
  useEffect(() => {
    const stop = new AbortController();
    setReport({});
    setComparison(undefined);
    setNote('');
    void askText(`${base}report?${query}`, { secret, signal: stop.signal, timeoutMs: 60_000 }).then(
      (answer) => {
        if (!stop.signal.aborted) setReport(answer.ok ? { value: answer.body } : { problem: answer.problem });
      },
    );
    return () => stop.abort();
  }, [secret, asked, query]);
  /** Gives `use` the present report as JSON. Shows the text that `use` returns. */
  const withJson = async (use: (json: string) => string | Promise<string>): Promise<void> => {
    setNote('Asking all gateways…');
    const answer = await askText(`/v1/grapevine/migration/report?settle=6s&${query}`, {
      secret,
      timeoutMs: 60_000,
    });
    try {
      setNote(answer.ok ? await use(answer.body) : `No report was made: ${answer.problem.text}`);
    } catch (error) {
      setNote(`That failed: ${String(error)}. Reload this page.`);
    }
  };
  const saveJson = (json: string): string => {
    save(json, `migration-report-${new Date().toISOString().slice(0, 19).replaceAll(':', '')}.json`);
    return reveals
      ? 'Saved. The file names the keys, hosts and services that your token may read.'
      : 'Saved.';
  };
  const compare = async (file: File, json: string): Promise<string> => {
    const { comparisonPage } = await import('../migration/compare-reports.ts');
    const page = comparisonPage(await file.text(), json, report.value ?? '');
    setComparison(page.ok ? page.value : undefined);
    return page.ok
      ? `${file.name} is compared with the present. Refresh shows the report again.`
      : page.error;
  };
  const pick = (input: HTMLInputElement): void => {
    const [file] = input.files ?? [];
    input.value = '';
    if (file !== undefined) void withJson((json) => compare(file, json));
  };
  const isMissing = report.value === undefined;
  return (
    <>
      <div class="page-head">
        <h2>Consistency report</h2>
        <button type="button" onClick={refresh}>
          Refresh
        </button>
        <button
          type="button"
          disabled={isMissing}
          onClick={() =>
            save(comparison ?? report.value ?? '', `migration-${comparison ? 'diff' : 'report'}.html`)
          }
        >
          Save as HTML
        </button>
        <button type="button" disabled={isMissing} onClick={() => void withJson(saveJson)}>
          Save as JSON
        </button>
        <button type="button" disabled={isMissing} onClick={() => picker.current?.click()}>
          Compare with an earlier report…
        </button>
        <input
          ref={picker}
          type="file"
          accept=".json"
          hidden
          onChange={(event) => pick(event.currentTarget)}
        />
      </div>
      <label class="check">
        <input
          type="checkbox"
          checked={reveals}
          onChange={(event) => setReveals(event.currentTarget.checked)}
        />{' '}
        Name the keys, hosts and services that this token may read, also in saved files
      </label>
      {mayOrder && (
        <form class="row item new-rule" onSubmit={gather}>
          <Field label="Evidence to accept, such as 30m" value={typed} onChange={setTyped} />
          <button type="submit" aria-disabled={writer.isSending}>
            Gather evidence
          </button>
          <button type="button" onClick={() => setRestarting(true)}>
            Restart the window…
          </button>
        </form>
      )}
      <WriteFailure of={writer} />
      {isRestarting && <RestartDialog onClose={() => setRestarting(false)} tell={refresh} />}
      {note !== '' && (
        <p class="hint" role="status">
          {note}
        </p>
      )}
      <Loaded of={report}>{(html) => <Frame key={comparison} html={comparison ?? html} />}</Loaded>
    </>
  );
}

/** The request of a frame cannot carry a token. So an empty page is loaded, and the report is written into it. */
function Frame({ html }: { readonly html: string }) {
  const isWritten = useRef(false);
  const write = ({ contentDocument: page }: HTMLIFrameElement): void => {
    if (page === null || isWritten.current) return;
    isWritten.current = true;
    page.open();
    page.write(html);
    page.close();
  };
  return (
    <iframe
      class="report"
      title="Consistency report"
      src={`${base}frame`}
      onLoad={(event) => write(event.currentTarget)}
    />
  );
}

function save(text: string, name: string): void {
  const link = document.createElement('a');
  link.href = URL.createObjectURL(new Blob([text]));
  link.download = name;
  link.click();
  URL.revokeObjectURL(link.href);
}
