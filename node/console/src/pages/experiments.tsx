// Experiments: the advice, each metric on one axis, and the verbs of their life cycle.
import type { VNode } from "preact";
import { type Api, get, may, object, objects } from "../api";
import { count, moment, NONE, percent, plural, precise, signed, words } from "../format";
import { useLoad } from "../load";
import { link } from "../router";
import { Action } from "../ui/action";
import { Badge, Card, Data, Empty, Heading, Note, Notes, Rows, Stats, toneOf } from "../ui/basics";
import { Lines, Span } from "../ui/charts";
import { capital, phrase } from "../wording";
import { NewExperiment } from "./ship";

interface Experiment {
  state?: string;
  description?: string;
  flow?: string;
  arms: { name: string }[];
  shipped_arm?: string;
  analysis?: { method?: string };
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
      <Heading
        title="Experiments"
        about="An A/B test gives its arms to random users, and measures the difference. To test a flag, start on its page."
      >
        {may("editor") && <NewExperiment />}
      </Heading>
      <Card>
        <Data of={all}>
          {(rows) => (
            <Rows
              name="Experiments"
              rows={rows}
              empty="No experiment yet."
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

/** The units of a metric's values and differences, as in the node's recommendation. */
interface Scale {
  factor: number;
  value: string;
  difference: string;
}

/** The default guardrails are means of shares. */
const SHARES = ["decline_rate", "review_rate"];

function scaleOf(metric?: Api["MetricResult"]): Scale {
  const isShare = metric?.type === "binary" || (metric?.type === "mean" && SHARES.includes(metric.metric));
  if (isShare) return { factor: 100, value: "%", difference: " pp" };
  const unit = metric?.type === "duration" ? " s" : "";
  return { factor: 1, value: unit, difference: unit };
}

const showValue = (value: number | null | undefined, scale: Scale): string =>
  value == null ? NONE : precise(value * scale.factor) + scale.value;
const showDifference = (value: number | null | undefined, scale: Scale): string =>
  value == null ? NONE : signed(value * scale.factor) + scale.difference;

/** An arm's value. An accuracy has its range, or is unknown without a random sample. */
function ArmValue({ of, scale }: { of?: Api["ArmValue"]; scale: Scale }): VNode {
  if (!of?.accuracy) return <>{showValue(of?.value, scale)}</>;
  const { range } = of.accuracy;
  if (!range) return <Badge word="unknown" />;
  return (
    <>
      {percent(range.value)}
      <br />
      <small>
        {percent(range.low)} to {percent(range.high)}
      </small>
    </>
  );
}

function Metrics({ result }: { result: Api["ExperimentResult"] }): VNode {
  const rows = result.metrics.flatMap((metric) =>
    metric.comparisons.map((compared) => {
      const [ofControl, ofArm] = [result.control, compared.arm].map((arm) => metric.arms.find((it) => it.arm === arm));
      const control = ofControl?.value;
      // The advice rests on this interval, and the chart ends with it.
      const interval = compared.test?.ci;
      const [low, high] = control && interval ? interval.map((end) => Number(end) / Math.abs(control)) : [];
      const scale = scaleOf(metric);
      return { metric, compared, scale, ofControl, ofArm, interval, low, high };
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
              {phrase(metric.metric)}
              <br />
              <small>
                {metric.role}, {compared.arm}, should {metric.direction}
              </small>
            </>
          ),
        ],
        ["Control", (row) => <ArmValue of={row.ofControl} scale={row.scale} />, "number"],
        ["Arm", (row) => <ArmValue of={row.ofArm} scale={row.scale} />, "number"],
        [
          "Lower or higher than the control",
          ({ low, high, compared }) =>
            low === undefined || high === undefined ? (
              <small>{compared.test?.reason ?? (compared.test?.ci ? "The control has 0." : "No interval.")}</small>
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
        [
          "Effect, and its interval",
          ({ compared, interval, scale }) => (
            <>
              {showDifference(compared.estimate, scale)}
              <br />
              <small>{interval?.map((end) => showDifference(end, scale)).join(" to ")}</small>
            </>
          ),
          "number",
        ],
        ["Finding", ({ compared }) => <Badge word={compared.test?.finding ?? "pending"} />],
      ]}
    />
  );
}

function timeLeft({
  state,
  progress: { days_to_go, units_planned, reason },
}: Api["ExperimentResult"]): [string, string] {
  if (state !== "running") return ["none", `It is ${state}.`];
  const goal = `until ${count(units_planned)} units have a result`;
  if (days_to_go == null) return ["not known yet", units_planned ? goal : capital(reason ?? "")];
  const time = days_to_go < 1 ? plural(Math.ceil(days_to_go * 24), "hour") : plural(Math.ceil(days_to_go), "day");
  return [days_to_go > 0 ? `about ${time}` : "none", goal];
}

/** Returns the advice without the terms of statistics. The page names the planned units elsewhere. */
function adviceOf({ recommendation }: Api["ExperimentResult"]): string {
  const sentence = recommendation.sentence
    .replace(/( at look \d+)?, adjusted p [^)]*/g, "")
    .replace(/has no test on (\S+) \(the test waits for \d+ mature units\)/g, "has too few units to judge $1");
  return words(sentence);
}

function Result({ name }: { name: string }): VNode {
  const loaded = useLoad(() => get("/v1/experiments/{key}/results", { key: name }), [name], {
    everyMs: 10_000,
  });
  return (
    <Data of={loaded}>
      {(result) => {
        const arms = result.arms.filter(({ arm }) => arm !== result.control);
        const scale = scaleOf(result.metrics[0]);
        const series = arms.flatMap(({ arm }, at) =>
          ["lower", "upper"].map((name, end) => ({
            name: `${arm}, ${name} end`,
            colour: ["first", "second", "edge"][at % 3] ?? "",
            values: result.timeline.map((point) => point.intervals[at]?.map((bound) => bound * scale.factor)[end]),
          })),
        );
        return (
          <>
            <Note tone={result.recommendation.action === "none" ? "plain" : toneOf(result.recommendation.action)}>
              <strong>{adviceOf(result)}</strong>
            </Note>
            <Notes notes={result.notes} tone="warn" />
            <Stats
              items={[
                ["Time left", ...timeLeft(result)],
                ["Units", count(result.units), `${count(result.progress.units_mature)} with a result`],
                ...result.arms.map((it): [string, string, string] => [
                  `Arm ${it.arm}`,
                  count(it.units),
                  `${percent(it.units / result.units)} of the units`,
                ]),
              ]}
            />
            <Card title="Metrics">
              <Metrics result={result} />
            </Card>
            <div class="columns">
              <Card title={`Interval of the primary metric over time${scale.difference && `, in${scale.difference}`}`}>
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
              <Badge word={state} /> {experiment.shipped_arm && `Everybody gets the arm ${experiment.shipped_arm}.`}{" "}
              {experiment.description}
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
              >
                {verb === "stop" && (
                  <p>
                    It cannot start again, and what is not proven by then stays open.{" "}
                    {experiment.analysis?.method === "fixed" && "A fixed test proves nothing before its planned units."}
                  </p>
                )}
              </Action>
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
