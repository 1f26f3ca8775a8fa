import { useEffect, useRef, useState } from 'preact/hooks';
import { askText, type Live } from '../live.ts';
import { Loaded } from '../parts/loaded.tsx';
import { base } from '../place.ts';
import { token } from '../token.ts';

/** The consistency report of the fleet, as `grapevine migrate report` writes it. All gateways are asked, so it is made on request. */
export function ReportPage() {
  const secret = token.use();
  const [asked, setAsked] = useState(0);
  const [report, setReport] = useState<Live<string>>({});
  useEffect(() => {
    const stop = new AbortController();
    setReport({});
    void askText(`${base}report`, { secret, signal: stop.signal, timeoutMs: 60_000 }).then((answer) => {
      if (!stop.signal.aborted) setReport(answer.ok ? { value: answer.body } : { problem: answer.problem });
    });
    return () => stop.abort();
  }, [secret, asked]);
  return (
    <>
      <div class="page-head">
        <h2>Consistency report</h2>
        <button type="button" onClick={() => setAsked(asked + 1)}>
          Refresh
        </button>
        <button type="button" disabled={report.value === undefined} onClick={() => save(report.value ?? '')}>
          Save as HTML
        </button>
      </div>
      <Loaded of={report}>{(html) => <Frame html={html} />}</Loaded>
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

function save(html: string): void {
  const link = document.createElement('a');
  link.href = URL.createObjectURL(new Blob([html], { type: 'text/html' }));
  link.download = 'migration-report.html';
  link.click();
  URL.revokeObjectURL(link.href);
}
