// The frame: signing in, the navigation, and the state of the connection.
import "./style.css";
import { render, type VNode } from "preact";
import { useEffect, useErrorBoundary, useState } from "preact/hooks";
import { connection, type Failure, failureOf, get, hasExpired, may, mayDraft, ROOT, session, watch } from "./api";
import { draft, isKept } from "./draft";
import { words } from "./format";
import { kinds, loadKinds } from "./kinds";
import { useLoad } from "./load";
import { flows, flowsWithFiles, shadowFlows } from "./objects";
import { ApiPage } from "./pages/api";
import { CasePage } from "./pages/case";
import { Reviews } from "./pages/case-verbs";
import { ChangePage } from "./pages/change";
import { ClusterPage } from "./pages/cluster";
import { DecisionPage } from "./pages/decision";
import { DecisionsPage } from "./pages/decisions";
import { DraftPage } from "./pages/draft";
import { DraftsPage } from "./pages/drafts";
import { ExperimentPage, ExperimentsPage } from "./pages/experiments";
import { FlagPage, FlagsPage } from "./pages/flags";
import { HistoryPage } from "./pages/history";
import { ModelPage, ModelsPage } from "./pages/models";
import { ObjectPage } from "./pages/object";
import { OverviewPage } from "./pages/overview";
import { PeoplePage } from "./pages/people";
import { QueuePage, QueuesPage } from "./pages/queues";
import { ReadinessPage, ReadinessOfFlows, ShadowBanners } from "./pages/readiness";
import { RolloutPage, RolloutsPage } from "./pages/rollouts";
import { RulePage } from "./pages/rule";
import { RulesPage } from "./pages/rules";
import { MerchantsPage } from "./pages/screenings";
import { UnitPage, UnitsPage } from "./pages/unit";
import { WeekPage } from "./pages/week";
import { go, link, route } from "./router";
import { awaitingMe } from "./saved-drafts";
import { beginSignOn, finishSignOn, isBackFromProvider, signIn, signOut } from "./sign-in";
import { Form } from "./ui/action";
import { Card, Data, Empty, Failed, Heading, Input, Note } from "./ui/basics";
import { Palette } from "./ui/palette";
import { noteModels, ZONE } from "./wording";

type Page = [address: string, title: string, list: () => VNode, one?: (props: { name: string }) => VNode];
const PAGES: Page[] = [
  ["overview", "Overview", OverviewPage],
  ["week", "Week", WeekPage],
  ["readiness", "Going live", ReadinessOfFlows, ReadinessPage],
  ["decisions", "Decisions", DecisionsPage, DecisionPage],
  [
    "cases",
    "Cases",
    QueuesPage,
    ({ name }) => (route.value.parts.length > 2 ? <CasePage id={name} /> : <QueuePage name={name} />),
  ],
  ["merchants", "Merchants", MerchantsPage],
  ["units", "Units", UnitsPage, UnitPage],
  ["values", "Values", UnitsPage, ({ name }) => <UnitPage name={name} field={route.value.parts[1]} />],
  ["rule", "Rule", RulesPage, RulePage],
  ["rules", "Rules", RulesPage, ObjectPage],
  ["lists", "Lists", () => <RulesPage tab="list" />],
  ["change", "My edits", ChangePage],
  ["drafts", "Drafts", DraftsPage, DraftPage],
  ["models", "Models", ModelsPage, ModelPage],
  ["flags", "Flags", FlagsPage, FlagPage],
  ["experiments", "Experiments", ExperimentsPage, ExperimentPage],
  ["rollouts", "Rollouts", RolloutsPage, RolloutPage],
  ["history", "History", HistoryPage],
  ["people", "People and keys", PeoplePage],
  ["cluster", "Cluster", ClusterPage],
  ["api", "API", ApiPage],
];

/** The groups of the menu, with the addresses of their pages. Only links lead to the other pages. */
const MENU: Record<string, string[]> = {
  Monitor: ["overview", "week", "readiness"],
  Investigate: ["decisions", "cases", "merchants"],
  Configure: ["rules", "lists", "models", "flags"],
  Release: ["change", "drafts", "experiments", "rollouts", "history"],
  Operate: ["people", "cluster", "api"],
};
const IN_MENU = new Set(Object.values(MENU).flat());

function setTheme(theme: string): void {
  document.documentElement.dataset.theme = theme;
  localStorage.setItem("verdict.theme", theme);
}

function switchTheme(): void {
  const chosen = document.documentElement.dataset.theme;
  setTheme((chosen ? chosen === "dark" : matchMedia("(prefers-color-scheme: dark)").matches) ? "light" : "dark");
}

/** Whether this page load began with the provider's response. `finishSignOn` removes that from the address. */
const CAME_FROM_PROVIDER = isBackFromProvider();

function SignIn({ failure }: { failure?: Failure }): VNode {
  const [key, setKey] = useState("");
  const offer = useLoad(() => get("/sign-on"), [], { isFixed: true });
  const isOffered = offer.value?.offered;
  return (
    <main class="door">
      <Heading title="Sign in to Verdict" />
      {hasExpired.value && (
        <Note tone="warn">Your session has ended. What you have typed is here again when you are back.</Note>
      )}
      <Failed failure={failure} />
      {isOffered && failure && CAME_FROM_PROVIDER && (
        <Card>
          <Form verb="Use another account" onSubmit={() => beginSignOn(true)}>
            <p>Your identity provider remembers the last account. Choose this to be asked again.</p>
          </Form>
        </Card>
      )}
      {isOffered && (
        <Card title="With single sign-on (SSO)">
          <Form verb="Sign on" autofocus onSubmit={() => beginSignOn()}>
            <p>Your organisation's identity provider asks who you are.</p>
          </Form>
        </Card>
      )}
      {(offer.value || offer.failure) && (
        <Card title={isOffered ? "Or with a key" : undefined}>
          <Form verb="Sign in" onSubmit={() => signIn({ key: key.trim() })}>
            <Input label="API key" type="password" value={key} onChange={setKey} required autofocus={!isOffered} />
            <small>
              An operator makes one with <code>verdict admin keys api NAME --role editor</code>. The key of{" "}
              <code>verdict dev</code> is in <code>verdict-dev/api-key</code>.
            </small>
          </Form>
        </Card>
      )}
    </main>
  );
}

function Banners(): VNode {
  const generated = session.value?.generated_percent;
  const isFilling = generated != null && generated < 100;
  useLoad(async () => (session.value = await get("/v1/session")), [], {
    everyMs: isFilling ? 1_500 : 10_000,
    isFixed: true,
  });
  const status = useLoad(() => get("/v1/status"), [], { isFixed: true }).value?.cluster;
  const others = status?.peers.map(({ member }) => member).filter((member) => member.node_id !== status.node_id) ?? [];
  return (
    <>
      {connection.value === "away" && (
        <Note tone="bad">
          The node does not respond, and this page tries again. Your edits are safe in this browser.{" "}
          {others.map(({ node_id, attributes }) => (
            <>
              <a key={node_id} href={`${location.protocol}//${attributes.http_address}/ui${location.hash}`}>
                Open node {node_id}
              </a>{" "}
            </>
          ))}
        </Note>
      )}
      {connection.value === "stale" && (
        <Note tone="warn">
          This node has lost contact with its cluster. What you see may be outdated, and changes must wait.
        </Note>
      )}
      {!isKept.value && (
        <Note tone="warn">
          Your edits are too large for this browser's storage. Publish or download them before you close the tab.
        </Note>
      )}
      <small>
        Times are in {words(ZONE)}.{generated != null && " Demo: the payments and chargebacks here are generated."}
        {isFilling && ` Its history is ${generated}% done.`}
      </small>
    </>
  );
}

function View({ page }: { page?: Page }): VNode {
  const [error] = useErrorBoundary();
  const name = route.value.parts.at(-1) ?? "";
  if (error)
    return (
      <>
        <Heading title="This page has a bug" />
        <Failed failure={failureOf(error)} />
      </>
    );
  if (!page)
    return (
      <>
        <Heading title="No such page" />
        <Empty>Choose a page from the menu.</Empty>
      </>
    );
  const [, , List, One] = page;
  return One && route.value.parts.length > 1 && name ? <One name={name} /> : <List />;
}

function Frame(): VNode {
  useEffect(watch, []);
  // During an upgrade, a load balancer may first choose a node that lacks the route.
  const known = useLoad(() => Promise.all([loadKinds(), flows().then(noteModels)]), [], {
    everyMs: kinds.value.length ? undefined : 2_000,
  });
  const { parts } = route.value;
  const page = PAGES.find(([address]) => address === (parts[0] || "overview"));
  const view = parts.join("/");
  useEffect(() => scrollTo(0, 0), [view]);
  const [failure, setFailure] = useState<Failure>();
  const leave = (): void => void signOut().catch((error: unknown) => setFailure(failureOf(error)));
  const isListed: Record<string, boolean> = {
    readiness: shadowFlows().length > 0,
    merchants: flowsWithFiles().length > 0,
    change: mayDraft(),
    people: may("operator"),
  };
  const pages = PAGES.filter(([address]) => IN_MENU.has(address) && (isListed[address] ?? true));
  const counts: Record<string, number | undefined> = {
    change: draft.value.length,
    drafts: useLoad(awaitingMe, []).value?.length,
  };
  const [isOpen, setOpen] = useState(false);
  useEffect(() => setOpen(false), [view]);
  const menuLink = ([address, title]: Page): VNode => (
    <a key={address} href={link([address])} aria-current={address === page?.[0] ? "page" : undefined}>
      {title}
      {!!counts[address] && <span class="badge info">{counts[address]}</span>}
    </a>
  );

  return (
    <div class="frame">
      <header class={isOpen ? "side open" : "side"}>
        <button class="skip" onClick={() => document.querySelector("main")?.focus()}>
          Skip to the page
        </button>
        <a class="brand" href="#/">
          <img src={new URL("ui/icon.svg", ROOT).href} alt="" width={22} height={22} />
          Verdict
        </a>
        <Palette pages={pages.map(([address, title]) => [title, link([address])])} />
        <button class="menu" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
          Menu {!!counts.drafts && <span class="badge info">{counts.drafts}</span>}
        </button>
        <nav aria-label="Pages">
          {Object.entries(MENU).map(([group, addresses]) => (
            <div key={group} role="group" aria-label={group}>
              <small aria-hidden="true">{group}</small>
              {pages.filter(([address]) => addresses.includes(address)).map(menuLink)}
            </div>
          ))}
        </nav>
        <small>
          {session.value?.name} · {session.value?.role}
        </small>
        <div class="row">
          <button onClick={switchTheme}>Theme</button>
          <button onClick={leave}>Sign out</button>
        </div>
        {failure && <Note tone="bad">You are still signed in. {failure.message}</Note>}
      </header>
      <main tabIndex={-1}>
        <ShadowBanners />
        <Banners />
        <Data of={known.value ? { ...known, failure: undefined } : known}>{() => <View key={view} page={page} />}</Data>
        <Reviews />
      </main>
    </div>
  );
}

function App(): VNode | null {
  const token = /^#token=(\w+)/.exec(location.hash)?.[1];
  const [failure, setFailure] = useState<Failure>();
  useEffect(() => {
    if (token) history.replaceState(null, "", "#/");
    const resume = async (): Promise<unknown> => (session.value = await get("/v1/session"));
    const proving = token ? signIn({ token }) : isBackFromProvider() ? finishSignOn() : undefined;
    // A link that was used before still opens in the browser that used it.
    const entering = proving?.catch((error: unknown) => resume().catch(() => Promise.reject(error))) ?? resume();
    entering.then(
      () => token && go("#/"),
      (error: unknown) => {
        if (proving || failureOf(error).status !== 401) setFailure(failureOf(error));
        session.value = null;
      },
    );
  }, []);
  if (session.value === undefined) return null;
  return session.value ? <Frame /> : <SignIn failure={failure} />;
}

document.documentElement.dataset.theme = localStorage.getItem("verdict.theme") ?? "";
addEventListener("hashchange", () => location.hash.startsWith("#token=") && location.reload());
render(<App />, document.body.appendChild(document.createElement("div")));
