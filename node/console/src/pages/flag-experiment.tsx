// An A/B test of two variants of a flag. One change creates the experiment and names it in the flag.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Api, may, objects } from "../api";
import type { Original } from "../draft";
import { useLoad } from "../load";
import type { Flag } from "../objects";
import { go, link } from "../router";
import { ChangeForm, Opens } from "../ui/action";
import { Data, Empty, Input, Note, Select } from "../ui/basics";
import { phrase } from "../wording";

interface Props {
  original: Original;
  close: () => void;
}

interface Metric {
  name: string;
  /** Whether the application reports its values. Otherwise they come from a flow's decisions. */
  isReported: boolean;
}

async function loadMetrics(): Promise<Metric[]> {
  const stored = await objects<{ source?: { outcome?: string } }>("metric");
  const metrics = stored.map(({ name, body }) => ({ name, isReported: !!body.source?.outcome }));
  return metrics.toSorted((left, right) => Number(right.isReported) - Number(left.isReported));
}

const EXAMPLE = <code>{"source: { outcome: purchase }"}</code>;

function TestForm({ original, metrics, close }: Props & { metrics: Metric[] }): VNode {
  const flag = original.before as unknown as Flag;
  const variants = Object.keys(flag.variants);
  const [name, setName] = useState(`${original.name}-test`);
  const [control, setControl] = useState(flag.defaultVariant ?? variants[0] ?? "");
  const [chosen, setChosen] = useState("");
  const [metric, setMetric] = useState(metrics[0]?.name ?? "");
  const [allocation, setAllocation] = useState("100");
  const [units, setUnits] = useState("10000");

  const candidates = variants.filter((variant) => variant !== control);
  const treatment = candidates.find((variant) => variant === chosen) ?? candidates[0] ?? "";
  const state = may("releaser") ? "running" : undefined;
  const experiment = {
    experiment: name,
    description: `Compares the variants "${control}" and "${treatment}" of the flag ${original.name}.`,
    state,
    allocation: Number(allocation),
    arms: [
      { name: "control", weight: 50, variant: control },
      { name: "treatment", weight: 50, variant: treatment },
    ],
    metrics: [metric],
    analysis: { units: Number(units) },
  };
  const changes: Api["ObjectChange"][] = [
    { kind: "experiment", name, op: "put", expected_revision: 0, body: experiment },
    {
      kind: "flag",
      name: original.name,
      op: "put",
      expected_revision: original.revision,
      body: { ...flag, experiment: name },
    },
  ];
  return (
    <ChangeForm
      verb={state ? "Start the experiment" : "Create the experiment"}
      route="/v1/changes"
      body={{ changes }}
      words={["apply", "DIR"]}
      close={close}
      onDone={() => go(link(["experiments", name]))}
    >
      <Input label="Name" value={name} onChange={setName} required />
      <div class="row fields">
        <Select label="Control" value={control} options={variants} onChange={setControl} />
        <Select label="Treatment" value={treatment} options={candidates} onChange={setChosen} />
        <Select
          label="Primary metric"
          value={metric}
          options={metrics.map(({ name }) => [name, phrase(name)])}
          onChange={setMetric}
        />
      </div>
      {metrics.some(({ name, isReported }) => name === metric && !isReported) && (
        <Note tone="warn">
          This metric measures decisions, so it has values only where a flow reads this flag. For what users do in your
          application, publish a metric with {EXAMPLE}, and report that outcome.
        </Note>
      )}
      <div class="row fields">
        <Input label="Percent who take part" type="number" value={allocation} onChange={setAllocation} required />
        <Input label="Users to compare" type="number" value={units} onChange={setUnits} required />
      </div>
      <p>
        A user counts when your application evaluates the flag with the header <code>X-Verdict-Exposure: true</code>.
        Users to whom a rule gives a variant take no part. {!state && "A releaser starts the experiment on its page."}
      </p>
    </ChangeForm>
  );
}

function WithMetrics(props: Props): VNode {
  const metrics = useLoad(loadMetrics, []);
  return (
    <Data of={metrics}>
      {(all) =>
        all.length ? (
          <TestForm {...props} metrics={all} />
        ) : (
          <Empty>
            An A/B test needs a metric, for example with {EXAMPLE}.{" "}
            <a href="#/rules?tab=metric">Publish a metric first.</a>
          </Empty>
        )
      }
    </Data>
  );
}

export const StartFlagTest = ({ original }: { original: Original }): VNode => (
  <Opens title="Start an A/B test">{(close) => <WithMetrics original={original} close={close} />}</Opens>
);
