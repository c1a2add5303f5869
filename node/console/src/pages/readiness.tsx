// Shadow mode: its sign on every page, and the report on whether a flow can go live.
import type { VNode } from "preact";
import { type Api, get } from "../api";
import { count, percent, precise, words } from "../format";
import { useLoad } from "../load";
import { moneyOf } from "../money";
import { flows, shadowFlows } from "../objects";
import { go, here, link, objectLink, route } from "../router";
import { Badge, Card, Command, Data, Heading, Note, Rows, Select, Time } from "../ui/basics";
import { capital } from "../wording";

type Report = Api["FlowReadiness"];

/** The report reads the records of all nodes, so it is not repeated often. */
const REFRESH_MS = 60_000;
const SPANS: [string, string][] = [
  ["", "30 days"],
  ["24h", "24 hours"],
  ["6h", "6 hours"],
  ["1h", "1 hour"],
];
const RESULT_OF_STATE: Record<Api["InputState"], string> = {
  absent: "failed",
  different: "failed",
  emptier: "failed",
  shifted: "warning",
  not_compared: "warning",
  expected: "passed",
  alike: "passed",
};

export const ShadowBanners = (): VNode => (
  <>
    {shadowFlows().map((flow) => (
      <Note key={flow} tone="warn">
        <strong>The flow {flow} is in shadow mode.</strong> Outside a rollout, it approves every request and opens no
        case. <a href={link(["readiness", flow])}>Can it go live?</a>
      </Note>
    ))}
  </>
);

function describePayments(payments: Api["Payments"]): string {
  const sums = moneyOf(payments);
  return sums ? `${count(payments.count)} (${sums})` : count(payments.count);
}

const Checks = ({ report }: { report: Report }): VNode => (
  <Card title="Checks">
    <Rows
      name="Checks"
      rows={report.checks}
      columns={[
        ["Check", (row) => capital(row.check)],
        ["Result", (row) => <Badge word={row.result} />],
        ["Found", (row) => capital(row.found)],
        [
          "What to do",
          (row) => row.advice?.split("`").map((part, at) => (at % 2 ? <code key={at}>{part}</code> : part)),
        ],
      ]}
    />
    <Command words={["readiness", report.flow]} />
  </Card>
);

function Outcomes({ report }: { report: Report }): VNode {
  const search = (outcome: string): string =>
    link(["decisions"], { flow: report.flow, shadow_outcome: outcome, imported: "false" });

  return (
    <Card
      title="What it would have done"
      side={
        <small>
          since <Time at={report.since} />
        </small>
      }
    >
      <Rows
        name="Outcomes in shadow mode"
        rows={report.outcomes}
        empty="It has made no decision in shadow mode in this time."
        columns={[
          ["Outcome", (row) => <Badge word={row.outcome} />],
          ["Share", (row) => percent(row.share), "number"],
          ["Payments", (row) => <a href={search(row.outcome)}>{describePayments(row.payments.all)}</a>, "number"],
          ["Fraud so far", (row) => describePayments(row.payments.fraud), "number"],
          ["Good", (row) => describePayments(row.payments.good), "number"],
          ["Undisputed", (row) => describePayments(row.payments.undisputed), "number"],
        ]}
      />
    </Card>
  );
}

const Inputs = ({ report }: { report: Report }): VNode => (
  <Card
    title="Live inputs against training"
    side={
      <small>
        since <Time at={report.inputs_since} />
      </small>
    }
  >
    <Rows
      name="Inputs"
      rows={report.inputs}
      empty="The flow has no model with enough live rows."
      columns={[
        ["Model", (row) => <a href={objectLink("model", row.model)}>{row.model}</a>],
        ["Input", (row) => row.column],
        ["State", (row) => <Badge word={RESULT_OF_STATE[row.state]} text={words(row.state)} />],
        ["Distance, 0 to 1", (row) => precise(row.distance), "number"],
        ["Absent in training", (row) => percent(row.absent_in_training), "number"],
        ["Absent live", (row) => percent(row.absent_live), "number"],
      ]}
    />
  </Card>
);

function conclude({ ready, mode }: Report): string {
  if (mode === "live") return `This flow is live, ${ready ? "and no check" : "but a check"} has failed.`;
  return ready
    ? "Ready: nothing speaks against going live. Set the flow's mode to live, and publish that or roll it out."
    : "Not ready: fix the failed checks first.";
}

export function ReadinessPage({ name }: { name: string }): VNode {
  const last = route.value.query.last || undefined;
  const loaded = useLoad(() => get("/v1/flows/{name}/readiness", { name, last }), [name, last], {
    everyMs: REFRESH_MS,
  });

  return (
    <>
      <Heading title={`Can ${name} go live?`} about="Tests and imported payments do not count.">
        <Select label="The last" value={last ?? ""} options={SPANS} onChange={(span) => go(here({ last: span }))} />
        <a class="button" href={objectLink("flow", name)}>
          Open the flow
        </a>
      </Heading>
      <Data of={loaded}>
        {(report) => (
          <>
            <Note tone={report.ready ? "good" : "warn"}>
              <strong>{conclude(report)}</strong>
            </Note>
            <Checks report={report} />
            <Outcomes report={report} />
            <Inputs report={report} />
          </>
        )}
      </Data>
    </>
  );
}

export function ReadinessOfFlows(): VNode {
  const loaded = useLoad(flows, []);

  return (
    <>
      <Heading
        title="Going live"
        about="A flow in shadow mode approves everything, and records what it would have done."
      />
      <Card>
        <Data of={loaded}>
          {(all) => (
            <Rows
              name="Flows"
              rows={all}
              columns={[
                ["Flow", (flow) => <a href={link(["readiness", flow.name])}>{flow.name}</a>],
                ["Mode", (flow) => <Badge word={flow.body.mode ?? "live"} />],
              ]}
            />
          )}
        </Data>
      </Card>
    </>
  );
}
