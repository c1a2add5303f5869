// The overview: how one flow is doing, and what is going on in the cluster.
import type { VNode } from "preact";
import { get, objects } from "../api";
import { frauds, fraudShare, useCounts } from "../counts";
import { count, latency, percent, type Period, periodOf, plural, short } from "../format";
import { useLoad } from "../load";
import { blindSpots, flows } from "../objects";
import { go, here, link, route } from "../router";
import { Badge, Card, Data, Empty, Gaps, Heading, Notes, PeriodSelect, Rows, Select, Stats, Time } from "../ui/basics";
import { Bars, intervalsOf, OutcomeBars } from "../ui/charts";
import { Alerts } from "./cluster";
import { byRevision } from "./history";
import { isLive } from "./rollouts";

function Figures({ flow, period }: { flow: string; period: Period }): VNode {
  const counts = useCounts({ flow }, period);
  const times = useLoad(() => get("/v1/flows/{name}/monitoring", { name: flow, last: "1h" }), [flow], {
    everyMs: 30_000,
  }).value?.latency_us;
  return (
    <Data of={counts}>
      {(found) => {
        const { total } = found;
        const share = (outcome: string): string => percent((total.outcomes[outcome]?.count ?? 0) / total.count);
        const { labels, found: intervals } = intervalsOf(found, period);
        const series = [
          { name: "stopped or checked", colour: "approve", values: intervals.map((it) => frauds(it, false, "amount")) },
          { name: "approved", colour: "decline", values: intervals.map((it) => frauds(it, true, "amount")) },
        ];
        const missed = link(["decisions"], { flow, period, outcome: "approve", label: "positive" });
        return (
          <>
            <Gaps of={found} />
            <Stats
              items={[
                ["Decisions", count(total.count), `${short(total.amount)} in money`],
                ["Approval rate", share("approve"), `${share("decline")} declined`],
                ["Review rate", share("review"), `${share("challenge")} challenged`],
                ["Fraud rate", percent(fraudShare(total.labels)), "of labelled decisions"],
                [
                  "Money in missed fraud",
                  short(frauds(total, true, "amount")),
                  <a href={missed}>{plural(frauds(total, true, "count"), "missed fraud")}</a>,
                ],
                ["Latency, p99", latency(times?.p99), "in the last hour"],
              ]}
            />
            <div class="columns">
              <Card title="Decisions" side={<a href={link(["decisions"], { flow, period })}>Search</a>}>
                <OutcomeBars counts={found} period={period} />
              </Card>
              <Card title="Money in fraud">
                {total.labels.positive ? (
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
        `rollout at ${it.share}%`,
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

export function OverviewPage(): VNode {
  const all = useLoad(flows, []);
  const trials = useLoad(running, []);
  const history = useLoad(() => get("/v1/history", { limit: 60, bodies: false }), []);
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
                  .map(({ head }) => (
                    <li key={head.revision}>
                      <a href={link(["history"], { revision: head.revision })}>{head.why}</a>
                      <br />
                      <small>
                        {head.kind}/{head.name} · {head.author} · <Time at={head.at} />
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
