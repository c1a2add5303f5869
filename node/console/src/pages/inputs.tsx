// A model's inputs: the problems of the newest rows, and the drift and quality of each column.
// `verdict admin monitor` shows the same tables with the same states.
import type { VNode } from "preact";
import type { Api } from "../api";
import { percent, precise } from "../format";
import { link } from "../router";
import { Opens } from "../ui/action";
import { Badge, Card, Notes, Rows } from "../ui/basics";
import { Span } from "../ui/charts";
import { capital, phrase } from "../wording";

type Report = Api["ModelMonitoring"];
type Test = Api["FeatureDrift"];
type Problem = Pick<Api["QualityFinding"], "column" | "message" | "examples">;

/** The fewest values from which a column without drift counts as healthy. */
const ROWS_MIN = 100;
const UNKNOWN = "Unknown: a judgement needs a reference and 100 recent rows.";

/** Returns the state of a column or signal. "none" needs a test with enough values, and no problem. */
function stateOf(test: Test, findings: Api["QualityFinding"][]): string {
  if (test.severity === "drift") return "drift";
  if (findings.some((found) => found.serious && found.column === test.name)) return "broken";
  const isUntested = test.p_value === null || test.n_current < ROWS_MIN;
  return test.severity === "none" && isUntested ? "unknown" : test.severity;
}

/** The state of the newest rows in one word. */
export function InputState({ of: { health, drift_alarm } }: { of: Report }): VNode {
  if (health.quality.some((found) => found.problem !== "new_texts")) return <Badge word="broken" />;
  return <Badge word={drift_alarm ?? "unknown"} text={drift_alarm === "none" ? "no problem" : undefined} />;
}

function Examples({ ids }: { ids: string[] }): VNode {
  return (
    <div class="row">
      {ids.map((id, at) => (
        <a key={id} href={link(["decisions", id])} title={id}>
          Example {at + 1}
        </a>
      ))}
    </div>
  );
}

export function NewestInputs({ of: { health, drift_alarm } }: { of: Report }): VNode {
  const moved = health.drifted
    .filter((name) => health.quality.every((found) => found.column !== name))
    .map((column) => ({ column, message: "the distribution has moved", examples: [] }));
  const withoutProblems = drift_alarm === "none" ? "No problem." : "A slight drift.";
  return (
    <Card title="Newest inputs">
      <Rows<Problem>
        name="Newest inputs"
        rows={[...health.quality, ...moved]}
        empty={drift_alarm ? withoutProblems : UNKNOWN}
        columns={[
          ["Column", (it) => phrase(it.column || "whole rows")],
          ["Finding", (it) => it.message],
          ["Decisions", (it) => <Examples ids={it.examples} />],
        ]}
      />
    </Card>
  );
}

export function DataQuality({ of: { drift } }: { of: Report }): VNode | null {
  if (!drift?.quality.length) return null;
  return (
    <Card title="Data quality in this period">
      <Rows
        name="Data quality"
        rows={drift.quality}
        columns={[
          ["Column", (it) => phrase(it.column || "whole rows")],
          ["Finding", (it) => it.message],
          ["Weight", (it) => (it.serious ? <Badge word="broken" text="serious" /> : <Badge word="minor" />)],
        ]}
      />
    </Card>
  );
}

function Shift({ feature: { name, bins } }: { feature: Api["FeatureDrift"] }): VNode {
  const top = Math.max(...bins.flatMap((it) => [it.reference, it.current]));
  const bar = (share: number, colour: string): VNode => (
    <>
      {percent(share)}
      <Span from={0} to={share} axis={[0, top]} colour={colour} />
    </>
  );
  return (
    <Opens title={phrase(name)} look="link">
      {(close) => (
        <>
          <Rows
            name="Shares"
            rows={bins}
            columns={[
              ["Values", (it) => it.label],
              ["In the reference", (it) => bar(it.reference, "edge")],
              ["Now", (it) => bar(it.current, "first")],
            ]}
          />
          <button onClick={close}>Close</button>
        </>
      )}
    </Opens>
  );
}

export function DriftByColumn({ of: { drift } }: { of: Report }): VNode {
  const tests = drift ? [...drift.features, ...drift.signals] : [];
  const largest = Math.max(0.3, ...tests.map((it) => it.psi ?? 0));
  return (
    <Card title="Drift in this period">
      <Rows
        name="Drift"
        keyOf={(it) => `${it.kind}/${it.name}`}
        rows={tests}
        empty="Unknown: the model has no reference profile, or no traffic."
        columns={[
          ["Column or signal", (it) => <Shift feature={it} />],
          ["Distance", (it) => <Span from={0} to={it.psi ?? 0} axis={[0, largest]} />],
          ["PSI", (it) => precise(it.psi), "number"],
          ["Drift", (it) => <Badge word={stateOf(it, drift?.quality ?? [])} />],
        ]}
      />
      <Notes notes={drift?.notes.map(capital)} />
    </Card>
  );
}
