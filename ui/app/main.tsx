import { render } from 'preact';
import { useEffect, useLayoutEffect, useRef } from 'preact/hooks';
import { MigrationPage } from './migration/page.tsx';
import { AccessPage } from './pages/access.tsx';
import { KeyPage } from './pages/key.tsx';
import { KeysPage, UnreachableKey } from './pages/keys.tsx';
import { LocksPage } from './pages/locks.tsx';
import { MembersPage } from './pages/members.tsx';
import { NodePage, NodesPage } from './pages/nodes.tsx';
import { OverviewPage } from './pages/overview.tsx';
import { ReportPage } from './pages/report.tsx';
import { ServicePage, ServicesPage } from './pages/services.tsx';
import { DatacenterSwitch } from './parts/datacenter-switch.tsx';
import { Link } from './parts/link.tsx';
import { visible } from './parts/text.ts';
import { TokenButton } from './parts/token-button.tsx';
import { TokenPrompt } from './parts/token-prompt.tsx';
import { servesOtherDatacenters, usePlace, type PageName, type Place } from './place.ts';
import { GatewayFactsProvider, useAskedGatewayFacts, useMay } from './permissions.ts';
import { token } from './token.ts';
import { isRewritten } from './value.ts';
import { TopPage } from './pages/top.tsx';

const titles: Readonly<Record<PageName, string>> = {
  overview: 'Overview',
  services: 'Services',
  nodes: 'Nodes',
  keys: 'Keys',
  locks: 'Locks',
  top: 'Clients',
  members: 'Gateways',
  access: 'Access',
  migration: 'Migration',
  reports: 'Report',
};

const operatorPages: readonly PageName[] = ['overview', 'top', 'members', 'migration', 'reports'];

/** Counts logouts, after which a page must keep nothing that the token has read. */
function useLogouts(): number {
  const secret = token.use();
  const seen = useRef({ secret, count: 0 });
  const isLogout = secret === '' && seen.current.secret !== '';
  seen.current = { secret, count: seen.current.count + (isLogout ? 1 : 0) };
  return seen.current.count;
}

function App() {
  const place = usePlace();
  const facts = useAskedGatewayFacts();
  const main = useRef<HTMLElement>(null);
  const isFirst = useRef(true);
  const logouts = useLogouts();
  const isOperator = useMay('operator', 'read');
  const readsAcls = useMay('acl', 'read');
  const isOffered = (page: PageName): boolean =>
    page === place.page || (page === 'access' ? readsAcls : isOperator || !operatorPages.includes(page));
  useLayoutEffect(() => {
    document.title = [place.page === 'access' ? '' : place.name, titles[place.page], facts.node]
      .filter((part) => part !== '')
      .map(visible)
      .join(' · ');
  }, [place, facts.node]);
  useEffect(() => {
    // A screen reader begins at the new page, as after a page that was loaded.
    if (!isFirst.current) main.current?.focus();
    isFirst.current = false;
    scrollTo(0, 0);
  }, [place.page, place.name]);
  return (
    <GatewayFactsProvider value={facts}>
      <a class="skip" href="#main">
        Skip to the content
      </a>
      <header class="top">
        <div class="inner">
          <h1>
            Grapevine <span class="node">{visible(facts.node)}</span>
          </h1>
          <DatacenterSwitch place={place} />
          <nav aria-label="Pages" class="pages">
            {shownPages(facts.migrates, place)
              .filter(isOffered)
              .map((page) => (
                <Link key={page} to={{ page, name: '' }} current={page === place.page}>
                  {titles[page]}
                </Link>
              ))}
          </nav>
          <TokenButton />
        </div>
      </header>
      <main id="main" ref={main} tabIndex={-1}>
        {facts.why !== null && (
          <p id="read-only" role="status" class="notice">
            Read-only: {visible(facts.why)}
          </p>
        )}
        <TokenPrompt />
        <Page
          key={`${logouts} ${place.datacenter} ${place.page} ${place.name} ${place.isValue}`}
          {...place}
        />
      </main>
    </GatewayFactsProvider>
  );
}

/** The pages of a migration are shown where a Consul is migrated. */
function shownPages(migrates: boolean, { datacenter }: Place): readonly PageName[] {
  return (Object.keys(titles) as PageName[]).filter((page) =>
    datacenter ? servesOtherDatacenters(page) : migrates || !['migration', 'reports'].includes(page),
  );
}

function Page({ page, name, isValue }: Place) {
  switch (page) {
    case 'overview':
      return <OverviewPage />;
    case 'services':
      return name === '' ? <ServicesPage /> : <ServicePage name={name} />;
    case 'nodes':
      return name === '' ? <NodesPage /> : <NodePage name={name} />;
    case 'keys':
      if (isRewritten(name)) return <UnreachableKey name={name} />;
      return name === '' || (name.endsWith('/') && !isValue) ? (
        <KeysPage prefix={name} />
      ) : (
        <KeyPage name={name} />
      );
    case 'locks':
      return <LocksPage />;
    case 'top':
      return <TopPage />;
    case 'members':
      return <MembersPage />;
    case 'access':
      return <AccessPage name={name} />;
    case 'migration':
      return <MigrationPage />;
    case 'reports':
      return <ReportPage />;
  }
}

const root = document.getElementById('app');
if (root !== null) render(<App />, root);
