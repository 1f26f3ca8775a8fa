import { useEffect, useRef, useState } from 'preact/hooks';
import { errorText } from '../../../src/kernel/error-text.ts';
import { askText, type Live } from '../live.ts';
import { Loaded } from '../parts/loaded.tsx';
import { base } from '../place.ts';
import { useMayWrite } from '../permissions.ts';
import { token } from '../token.ts';
import { useWrite } from '../write.ts';
import { Field } from '../migration/confirm.tsx';
import { commandWrite } from '../migration/commands.ts';
import { RestartDialog } from '../migration/restart-dialog.tsx';
import { WriteFailure } from '../parts/write-dialog.tsx';

const [pagePath, jsonPath] = [`${base}report?`, '/v1/grapevine/migration/report?settle=6s&'];

function queryOf(reveals: boolean, evidence: string): string {
  return new URLSearchParams({
    ...(reveals && { reveal: 'true' }),
    ...(evidence !== '' && { evidence }),
  }).toString();
}

/**
 * The consistency report of the fleet, as `grapevine migrate report` writes it. All gateways are asked, so it is made on request.
 * The page names what the token may read. A saved file may be shared, so it has those names only on request.
 */
export function ReportPage() {
  const secret = token.use();
  const [asked, setAsked] = useState(0);
  const [report, setReport] = useState<Live<string>>({});
  const [comparison, setComparison] = useState<{ readonly earlier: string; readonly html: string }>();
  const [note, setNote] = useState('');
  const [savesNames, setSavesNames] = useState(false);
  const [evidence, setEvidence] = useState('');
  const [typed, setTyped] = useState('');
  const [isRestarting, setRestarting] = useState(false);
  const mayCommand = useMayWrite('operator');
  const writer = useWrite();
  const query = queryOf(true, evidence);
  const refresh = (): void => setAsked((before) => before + 1);
  const gather = (event: Event): void => {
    event.preventDefault();
    const wanted = typed.trim();
    if (wanted === '') setEvidence('');
    else
      writer.send(commandWrite('report/probe', { evidence: wanted }), ({ kind }) => {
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
    void askText(`${pagePath}${query}`, { secret, signal: stop.signal, timeoutMs: 60_000 }).then((answer) => {
      if (!stop.signal.aborted) setReport(answer.ok ? { value: answer.body } : { problem: answer.problem });
    });
    return () => stop.abort();
  }, [secret, asked, query]);
  /** Shows the text that `work` returns, or why it has failed. */
  const withNote = (work: () => Promise<string>): void => {
    setNote('Asking all gateways…');
    work().then(setNote, (error: unknown) => setNote(errorText(error)));
  };
  const present = async (path: string, reveals: boolean): Promise<string> => {
    const answer = await askText(`${path}${queryOf(reveals, evidence)}`, { secret, timeoutMs: 60_000 });
    if (!answer.ok) throw new Error(`No report was made: ${answer.problem.text}`);
    return answer.body;
  };
  const comparedWith = async (earlier: string, reveals: boolean, reportPage: string): Promise<string> => {
    const { comparisonPage, isRevealed } = await import('../migration/compare-reports.ts');
    if (!reveals && isRevealed(earlier))
      throw new Error(
        'Nothing was saved, because the earlier report names keys, hosts or services. To save them, tick the box above.',
      );
    const page = comparisonPage(earlier, await present(jsonPath, reveals), reportPage);
    if (!page.ok) throw new Error(page.error);
    return page.value;
  };
  const saved = savesNames
    ? 'Saved. The file names the keys, hosts and services that your token may read.'
    : 'Saved.';
  const saveJson = async (): Promise<string> => {
    const time = new Date().toISOString().slice(0, 19).replaceAll(':', '');
    save(await present(jsonPath, savesNames), `migration-report-${time}.json`);
    return saved;
  };
  const saveHtml = async (): Promise<string> => {
    const page = savesNames ? (report.value ?? '') : await present(pagePath, false);
    if (comparison === undefined) save(page, 'migration-report.html');
    else
      save(
        savesNames ? comparison.html : await comparedWith(comparison.earlier, false, page),
        'migration-diff.html',
      );
    return saved;
  };
  const compare = async (file: File): Promise<string> => {
    setComparison(undefined);
    const earlier = await file.text();
    setComparison({ earlier, html: await comparedWith(earlier, true, report.value ?? '') });
    return `${file.name} is compared with the present. Refresh shows the report again.`;
  };
  const pick = (input: HTMLInputElement): void => {
    const [file] = input.files ?? [];
    input.value = '';
    if (file !== undefined) withNote(() => compare(file));
  };
  const isMissing = report.value === undefined;
  return (
    <>
      <div class="page-head">
        <h2>Consistency report</h2>
        <button type="button" onClick={refresh}>
          Refresh
        </button>
        <button type="button" disabled={isMissing} onClick={() => withNote(saveHtml)}>
          Save as HTML
        </button>
        <button type="button" disabled={isMissing} onClick={() => withNote(saveJson)}>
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
          checked={savesNames}
          onChange={(event) => setSavesNames(event.currentTarget.checked)}
        />{' '}
        Name keys, hosts and services also in saved files, as with -reveal
      </label>
      {mayCommand && (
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
      <Loaded of={report}>
        {(html) => <Frame key={comparison?.html} html={comparison?.html ?? html} />}
      </Loaded>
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
