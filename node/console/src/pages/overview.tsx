// The overview: how one flow is doing, and what is going on in the cluster.
import type { VNode } from "preact";
import { type Api, get, objects } from "../api";
import { useCounts } from "../counts";
import { count, percent, type Period, periodOf, plural, since, UNKNOWN, words } from "../format";
import { hasEditor } from "../kinds";
import { useLoad } from "../load";
import { blindSpots, flowOf, flows, queueOf } from "../objects";
import { go, here, link, route } from "../router";
import { awaitingMe } from "../saved-drafts";
import { search } from "../search";
import { Badge, Card, Data, Empty, Heading, Note, Notes, PeriodSelect, Rows, Select, Stats, Time } from "../ui/basics";
import { Bars, intervalsOf, OutcomeBars } from "../ui/charts";
import { Caveats, fraudRate, ShadowOutcomes } from "../ui/fates";
import { isLive } from "../ui/rivals";
import { authorOf, capital } from "../wording";
import { Alerts } from "./cluster";
import { byRevision } from "./history";

/** A period with fewer decisions may have only a newcomer's first requests. */
const FEW_DECISIONS = 20;

/** A pointer to the decisions before a nearly empty period, such as an old imported history. */
function EarlierDecisions({ flow, period }: { flow: string; period: Period }): VNode | null {
  const earlier = useLoad(() => search({ flow, until: since(period), limit: 1, input: false }), [flow, period], {
    isFixed: true,
  });
  const newest = earlier.value?.decisions[0];
  if (!newest) return null;

  return (
    <Note>
      There are <a href={link(["decisions"], { flow, to: since(period).slice(0, 10) })}>earlier decisions</a>, until{" "}
      <Time at={newest.at} />.
    </Note>
  );
}

function FraudBars({ counts, period }: { counts: Api["DecisionCounts"]; period: Period }): VNode {
  const currencies = counts.currencies ?? [];
  const currency = currencies.find((code) => code === route.value.query.currency) ?? currencies[0] ?? "";
  const { labels, found } = intervalsOf(counts, period);
  const series = [
    { name: "lost", colour: "decline", values: found.map((interval) => interval?.lost?.money[currency]) },
    { name: "stopped", colour: "approve", values: found.map((interval) => interval?.fraud_stopped?.money[currency]) },
  ];

  const choice = currencies.length > 1 && (
    <Select label="Currency" value={currency} options={currencies} onChange={(currency) => go(here({ currency }))} />
  );
  return (
    <Card title={`Known fraud so far${currency && ` (${currency})`}`} side={choice}>
      {counts.fates?.decided.fraud.count ? (
        <Bars name="Money in fraud over time" labels={labels} series={series} />
      ) : (
        <Empty>{counts.fates ? "No fraud is known in this period." : "These sums are unknown."}</Empty>
      )}
    </Card>
  );
}

function Figures({ flow, period }: { flow: string; period: Period }): VNode {
  const counts = useCounts({ flow }, period);
  const queue = useLoad(() => get("/v1/queues"), [], { everyMs: 15_000 }).value?.queues.find(
    (it) => it.definition.queue === queueOf(flowOf(flow)),
  );
  return (
    <Data of={counts}>
      {(found) => {
        const { total, fates } = found;
        const share = (outcome: string): string => percent(fates?.outcome_rates[outcome]);
        const blocked = fates?.outcome_rates.block ? `, ${share("block")} blocked` : "";
        const lost = flowOf(flow)?.label ? fates?.lost : undefined;
        const missed = link(["decisions"], { flow, period, passage: "went_through", label: "positive" });
        return (
          <>
            <Caveats of={found} />
            {total.count < FEW_DECISIONS && <EarlierDecisions flow={flow} period={period} />}
            <Stats
              items={[
                ["Decisions", count(total.count), <a href={link(["week"], { flow })}>The money of this week</a>],
                ["Approval rate", share("approve"), `${share("decline")} declined${blocked}`],
                ["Review rate", share("review"), `${share("challenge")} challenged`],
                [
                  "Fraud rate so far",
                  fraudRate(fates?.decided),
                  fates && `of all; ${count(fates.decided.undisputed.count)} undisputed`,
                ],
                [
                  "Frauds missed so far",
                  lost ? count(lost.count) : UNKNOWN,
                  lost && <a href={missed}>Show {plural(lost.count, "missed fraud")}</a>,
                ],
                [
                  "Open cases",
                  count(queue?.open),
                  queue && <a href={link(["cases", queue.definition.queue ?? ""])}>{count(queue.overdue)} overdue</a>,
                ],
              ]}
            />
            {fates && <ShadowOutcomes fates={fates} filters={{ flow, period }} />}
            <div class="columns">
              <Card title="Decisions" side={<a href={link(["decisions"], { flow, period })}>Search</a>}>
                <OutcomeBars counts={found} period={period} />
              </Card>
              <FraudBars counts={found} period={period} />
            </div>
          </>
        );
      }}
    </Data>
  );
}

async function running(): Promise<[name: string, address: string, kind: string, state: string][]> {
  const [{ rollouts }, experiments] = await Promise.all([
    get("/v1/rollouts"),
    objects<{ state?: string }>("experiment"),
  ]);
  return [
    ...rollouts
      .filter(isLive)
      .map((it): [string, string, string, string] => [
        it.rollout,
        link(["rollouts", it.rollout]),
        it.phase === "shadow" ? "rollout" : `rollout at ${it.share}%`,
        it.phase ?? "draft",
      ]),
    ...experiments
      .filter((it) => it.body.state === "running")
      .map((it): [string, string, string, string] => [
        it.name,
        link(["experiments", it.name]),
        "experiment",
        "running",
      ]),
  ];
}

/** Returns the newest changes of what decides. Sign-ons, comments and the steps of rollouts are none. */
async function latestChanges(): Promise<{ entries: Api["HistoryEntry"][] }> {
  const isShown = ({ kind }: Api["HistoryEntry"]): boolean =>
    hasEditor(kind) || ["flag", "model", "alias", "experiment", "rollout"].includes(kind);
  const entries: Api["HistoryEntry"][] = [];
  let cursor: string | null | undefined;
  for (let pages = 0; pages < 10 && (cursor || !pages) && byRevision(entries).length <= 5; pages++) {
    const page = await get("/v1/history", { limit: 200, bodies: false, cursor });
    entries.push(...page.entries.filter(isShown));
    cursor = page.next;
  }
  return { entries };
}

export function OverviewPage(): VNode {
  const all = useLoad(flows, []);
  const trials = useLoad(running, []);
  const history = useLoad(latestChanges, []);
  const waiting = useLoad(awaitingMe, []).value ?? [];
  const period = periodOf(route.value.query.period);
  const flow = route.value.query.flow ?? all.value?.[0]?.name;
  return (
    <>
      <Heading title="Overview">
        <Select
          label="Flow"
          value={flow ?? ""}
          options={all.value?.map((it) => it.name) ?? []}
          onChange={(flow) => go(here({ flow }))}
        />
        <PeriodSelect period={period} />
      </Heading>
      {waiting.slice(0, 3).map((it) => (
        <Note key={it.name}>
          {it.draft.authors.at(-1)} asks for your approval: <a href={link(["drafts", it.name])}>{it.draft.why}</a>
        </Note>
      ))}
      <Notes tone="warn" notes={all.value?.filter((it) => it.name === flow).flatMap(blindSpots)} />
      <Data of={all}>
        {() =>
          flow ? (
            <Figures flow={flow} period={period} />
          ) : (
            <Card>
              <p>There is no flow yet. Stop this node, and start from your own payments and chargebacks:</p>
              <pre tabIndex={0}>verdict quickstart shop --data payments.csv --outcomes chargebacks.csv</pre>
              <p>
                It writes a flow, trains a model, imports the past and starts a node in shadow mode. Or write a flow
                under <a href="#/rules">Rules</a>.
              </p>
            </Card>
          )
        }
      </Data>
      <div class="columns">
        <div class="stack">
          <Alerts />
          <Card title="Running now">
            <Data of={trials}>
              {(rows) => (
                <Rows
                  name="Running now"
                  rows={rows}
                  empty="No rollout and no experiment is running."
                  columns={[
                    ["Name", ([name, address]) => <a href={address}>{name}</a>],
                    ["Kind", (row) => row[2]],
                    ["State", (row) => <Badge word={row[3]} />],
                  ]}
                />
              )}
            </Data>
          </Card>
        </div>
        <Card title="Latest changes" side={<a href="#/history">History</a>}>
          <Data of={history}>
            {({ entries }) => (
              <ul class="bare">
                {byRevision(entries)
                  .slice(0, 5)
                  .map(({ head, entries }) => (
                    <li key={head.revision}>
                      <a href={link(["history"], { revision: head.revision })}>{capital(head.why)}</a>
                      <br />
                      <small>
                        {authorOf(head.author)} {head.after ? (head.before ? "changed" : "added") : "removed"} the{" "}
                        {words(head.kind)} {head.name}
                        {entries.length > 1 && ` and ${entries.length - 1} more`} · <Time at={head.at} />
                      </small>
                    </li>
                  ))}
              </ul>
            )}
          </Data>
        </Card>
      </div>
    </>
  );
}
