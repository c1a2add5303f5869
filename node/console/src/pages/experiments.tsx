// Experiments: the advice, each metric on one axis, and the verbs of their life cycle.
import type { VNode } from "preact";
import { type Api, get, may, object, objects } from "../api";
import { count, moment, NONE, percent, precise, words } from "../format";
import { useLoad } from "../load";
import { link } from "../router";
import { Action } from "../ui/action";
import { Badge, Card, Data, Empty, Heading, Note, Notes, Rows, Stats, toneOf } from "../ui/basics";
import { Lines, Span } from "../ui/charts";

interface Experiment {
  state?: string;
  description?: string;
  flow?: string;
  arms: { name: string }[];
}
const VERBS: Record<string, string[]> = {
  draft: ["start"],
  running: ["pause", "stop"],
  paused: ["start", "stop"],
  stopped: ["archive"],
  shipped: ["archive"],
};

export function ExperimentsPage(): VNode {
  const all = useLoad(() => objects<Experiment>("experiment"), []);
  return (
    <>
      <Heading title="Experiments" about="An experiment gives its arms to random units, and measures the difference." />
      <Card>
        <Data of={all}>
          {(rows) => (
            <Rows
              name="Experiments"
              rows={rows}
              empty="No experiment yet. Edit a rule or a threshold, and make one on the page Change."
              columns={[
                [
                  "Experiment",
                  ({ name, body }) => (
                    <>
                      <a href={link(["experiments", name])}>{name}</a>
                      <br />
                      <small>{body.description}</small>
                    </>
                  ),
                ],
                ["Flow", ({ body }) => body.flow ?? NONE],
                ["Arms", ({ body }) => body.arms?.map((arm) => arm.name).join(", ")],
                ["State", ({ body }) => <Badge word={body.state ?? "draft"} />],
              ]}
            />
          )}
        </Data>
      </Card>
    </>
  );
}

function Metrics({ result }: { result: Api["ExperimentResult"] }): VNode {
  const rows = result.metrics.flatMap((metric) =>
    metric.comparisons.map((compared) => {
      const valueOf = (arm: string): number | null | undefined => metric.arms.find((it) => it.arm === arm)?.value;
      const control = valueOf(result.control);
      // The interval of the planned test is the one on which the advice rests.
      const interval = compared.test?.ci ?? compared.anytime?.ci;
      const [low, high] = control && interval ? interval.map((end) => Number(end) / Math.abs(control)) : [];
      return { metric, compared, control, value: valueOf(compared.arm), low, high };
    }),
  );
  const reach = Math.min(
    2,
    Math.max(0.01, ...rows.flatMap(({ low = 0, high = 0 }) => [Math.abs(low), Math.abs(high)])),
  );
  const colours: Record<string, string> = { better: "approve", non_inferior: "approve", worse: "decline" };
  return (
    <Rows
      name="Metrics"
      rows={rows}
      columns={[
        [
          "Metric",
          ({ metric, compared }) => (
            <>
              {metric.metric}
              <br />
              <small>
                {metric.role}, {compared.arm}, should {metric.direction}
              </small>
            </>
          ),
        ],
        ["Control", (row) => precise(row.control), "number"],
        ["Arm", (row) => precise(row.value), "number"],
        [
          `Change, on an axis from −${percent(reach)} to +${percent(reach)}`,
          ({ low, high, compared }) =>
            low === undefined || high === undefined ? (
              <small>{compared.test?.reason ?? compared.reason ?? "No interval yet."}</small>
            ) : (
              <Span
                from={low}
                to={high}
                axis={[-reach, reach]}
                marks={[0]}
                colour={colours[compared.test?.finding ?? ""] ?? "edge"}
              />
            ),
        ],
        ["Interval", ({ low, high }) => (low === undefined ? NONE : `${percent(low)} to ${percent(high)}`), "number"],
        ["Finding", ({ compared }) => <Badge word={compared.test?.finding ?? "pending"} />],
      ]}
    />
  );
}

function Result({ name }: { name: string }): VNode {
  const loaded = useLoad(() => get("/v1/experiments/{key}/results", { key: name }), [name], {
    everyMs: 10_000,
  });
  return (
    <Data of={loaded}>
      {(result) => {
        const arms = result.arms.filter(({ arm }) => arm !== result.control);
        const series = arms.flatMap(({ arm }, at) =>
          ["lower", "upper"].map((name, end) => ({
            name: `${arm}, ${name} end`,
            colour: ["challenge", "review", "decline"][at % 3] ?? "",
            values: result.timeline.map((point) => point.intervals[at]?.[end]),
          })),
        );
        return (
          <>
            <Note tone={result.recommendation.action === "none" ? "plain" : toneOf(result.recommendation.action)}>
              <strong>{result.recommendation.sentence}</strong>
            </Note>
            <Notes notes={result.notes} tone="warn" />
            <Stats
              items={[
                ["Units", count(result.units), words(result.method)],
                ...result.arms.map((it): [string, string, string] => [
                  `Arm ${it.arm}`,
                  count(it.units),
                  percent(it.units / result.units),
                ]),
              ]}
            />
            <Card title="Metrics">
              <Metrics result={result} />
            </Card>
            <div class="columns">
              <Card title="Interval of the primary metric over time">
                <Lines
                  name="Interval over time"
                  labels={result.timeline.map((point) => moment(point.at, "minute"))}
                  series={series}
                />
              </Card>
              <Card title="Health">
                <Rows
                  name="Health checks"
                  rows={result.health}
                  columns={[
                    ["Check", (it) => words(it.check)],
                    ["State", (it) => <Badge word={it.status} />],
                    ["Detail", (it) => <small>{it.detail}</small>],
                  ]}
                />
              </Card>
            </div>
          </>
        );
      }}
    </Data>
  );
}

export function ExperimentPage({ name }: { name: string }): VNode {
  const loaded = useLoad(() => object<Experiment>("experiment", name), [name]);
  const experiment = loaded.value?.body;
  const state = experiment?.state ?? "draft";
  const shippable = ["running", "paused", "stopped"].includes(state) ? experiment?.arms : [];
  return (
    <>
      <Heading
        title={name}
        about={
          experiment && (
            <>
              <Badge word={state} /> {experiment.description}
            </>
          )
        }
      >
        <a class="button" href={link(["rules", "experiment", name])}>
          Definition
        </a>
        {experiment && may("releaser") && (
          <>
            {VERBS[state]?.map((verb) => (
              <Action
                key={verb}
                title={verb.replace(/^./, (first) => first.toUpperCase())}
                route="/v1/experiments/{key}"
                parameters={{ key: `${name}:${verb}` }}
                words={["admin", "experiment", verb, name]}
              />
            ))}
            {shippable?.map(({ name: arm }) => (
              <Action
                key={arm}
                title={`Ship ${arm}`}
                route="/v1/experiments/{key}"
                parameters={{ key: `${name}:ship` }}
                body={{ arm }}
                words={["admin", "experiment", "ship", name, "--arm", arm]}
              />
            ))}
          </>
        )}
      </Heading>
      <Data of={loaded}>
        {() =>
          state === "draft" ? (
            <Card>
              <Empty>It has not started, so there is no result.</Empty>
            </Card>
          ) : (
            <Result name={name} />
          )
        }
      </Data>
    </>
  );
}
