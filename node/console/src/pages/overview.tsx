// The overview: how one flow is doing, and what is going on in the cluster.
import type { VNode } from "preact";
import { type Api, get, objects } from "../api";
import { frauds, fraudShare, useCounts } from "../counts";
import { count, percent, type Period, periodOf, plural, words } from "../format";
import { hasEditor } from "../kinds";
import { useLoad } from "../load";
import { findCurrencies } from "../money";
import { blindSpots, type Flow, flowOf, flows } from "../objects";
import { go, here, link, route } from "../router";
import { awaitingMe } from "../saved-drafts";
import {
  Badge,
  Card,
  Data,
  Empty,
  Gaps,
  Heading,
  Note,
  Notes,
  PeriodSelect,
  Rows,
  Select,
  Stats,
  Time,
} from "../ui/basics";
import { Bars, intervalsOf, OutcomeBars, OUTCOMES } from "../ui/charts";
import { isLive } from "../ui/rivals";
import { authorOf, capital } from "../wording";
import { Alerts } from "./cluster";
import { byRevision } from "./history";

function Figures({ flow, period }: { flow: string; period: Period }): VNode {
  const counts = useCounts({ flow }, period);
  const main = useLoad(() => findCurrencies(flowOf(flow) as Flow, [{}]), [flow], { isFixed: true }).value?.[0];
  const ofMain = useCounts({ flow, ...main?.[1] }, period).value;
  const queue = useLoad(() => get("/v1/queues"), [], { everyMs: 15_000 }).value?.queues.find(
    (it) => it.definition.queue === flowOf(flow)?.review?.queue,
  );
  return (
    <Data of={counts}>
      {(found) => {
        const { total } = found;
        const share = (outcome: string): string => percent((total.outcomes[outcome]?.count ?? 0) / total.count);
        const { labels, found: intervals } = intervalsOf(ofMain ?? found, period);
        const series = OUTCOMES.map((outcome) => ({
          name: outcome,
          colour: outcome,
          values: intervals.map(
            (it) => it?.groups.find((group) => group.label === "positive" && group.outcome === outcome)?.amount,
          ),
        }));
        const missed = link(["decisions"], { flow, period, outcome: "approve", label: "positive" });
        return (
          <>
            <Gaps of={found} />
            <Stats
              items={[
                ["Decisions", count(total.count), <a href={link(["week"], { flow })}>The money of this week</a>],
                ["Approval rate", share("approve"), `${share("decline")} declined`],
                ["Review rate", share("review"), `${share("challenge")} challenged`],
                ["Fraud rate", percent(fraudShare(total.labels)), "of labelled decisions"],
                [
                  "Frauds missed",
                  percent(frauds(total, true, "count") / (total.labels.positive?.count ?? 0)),
                  <a href={missed}>{plural(frauds(total, true, "count"), "missed fraud")}</a>,
                ],
                [
                  "Open cases",
                  count(queue?.open),
                  queue && <a href={link(["cases", queue.definition.queue ?? ""])}>{count(queue.overdue)} overdue</a>,
                ],
              ]}
            />
            <div class="columns">
              <Card title="Decisions" side={<a href={link(["decisions"], { flow, period })}>Search</a>}>
                <OutcomeBars counts={found} period={period} />
              </Card>
              <Card title={`Fraud by its outcome${main?.[0] ? ` (${main[0]})` : ""}`}>
                {!main || !ofMain ? (
                  <div class="loading" />
                ) : total.labels.positive ? (
                  <Bars name="Money in fraud over time" labels={labels} series={series} />
                ) : (
                  <Empty>No fraud is known in this period.</Empty>
                )}
              </Card>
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
              <Empty>
                There is no flow yet. Write one under <a href="#/rules">Rules</a>.
              </Empty>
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
