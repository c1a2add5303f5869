// A draft as the challenger of a rollout, or as the arm of an experiment.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Api, type Fields, may, objects, type Stored } from "../api";
import { check, draft, setDraft } from "../draft";
import { toScores } from "../levels";
import { useLoad } from "../load";
import { type Flow, flows } from "../objects";
import { go, link } from "../router";
import { newName } from "../saved-drafts";
import { ChangeForm, Opens } from "../ui/action";
import { Data, Input, Note, Select } from "../ui/basics";
import { capital, noun, nouns, phrase } from "../wording";

interface Props {
  flow: Stored<Flow>;
  changes: Api["ObjectChange"][];
}
type FormProps = Props & { close: () => void };

const PACES: Record<string, [title: string, settings: Fields]> = {
  careful: ["Careful: shadow, then 1, 5, 25 and 50 percent", {}],
  short: [
    "Short: shadow and 25 percent, ten minutes each",
    {
      steps: [
        { share: 100, shadow: true, samples_min: 300 },
        { share: 25, samples_min: 300 },
      ],
      watch_for: "1h",
    },
  ],
  rehearsal: [
    "Immediate: seconds for each step, and only errors or a jump in declines or reviews stop it",
    {
      guardrails: [
        { measure: "decline_rate", tolerance: 0.05, harm: "change" },
        { measure: "review_rate", tolerance: 0.05 },
      ],
      without_guardrails: ["latency", "brier", "missed_rate", "lost_declines"],
      steps: [
        { share: 100, shadow: true, samples_min: 20, duration_min: "2s" },
        { share: 50, samples_min: 20, duration_min: "2s" },
      ],
      watch_for: "10m",
    },
  ],
};

/** The metric of a catalogue that has none. The experiment's change creates it. */
const APPROVAL_RATE = {
  metric: "approval_rate",
  type: "binary",
  source: { decision: "outcome", outcomes: ["approve"] },
};

const create = (kind: Api["ObjectKind"], name: string, body: Fields): Api["ObjectChange"] => ({
  kind,
  name,
  op: "put",
  expected_revision: 0,
  body,
});
const withoutTexts = (changes: Props["changes"]): Props["changes"] =>
  changes.filter((change) => change.kind !== "source");

/** A challenger names no revisions, so the node cannot refuse one that lacks a change which this tab has missed. */
async function requireCurrent(): Promise<void> {
  const [conflict] = (await check(draft.value)).conflicts;
  if (conflict)
    throw new Error(
      `Somebody has changed ${conflict.kind}/${conflict.name} since you began: reload this page to see their change.`,
    );
}

function shipped(page: string, name: string): void {
  setDraft([]);
  go(link([page, name]));
}

export const paceOf = (flow: string, pace: string, others: string): Fields => ({
  flow,
  other_flows: others.split(/[\s,]+/).filter(Boolean),
  ...PACES[pace]?.[1],
});

type Text = [string, (value: string) => void];

export function Pace({
  flow,
  changes,
  pace: [pace, setPace],
  others: [others, setOthers],
}: {
  flow: string;
  changes: { kind: string }[];
  pace: Text;
  others: Text;
}): VNode {
  return (
    <>
      {" "}
      <Select
        label="Pace"
        value={pace}
        onChange={setPace}
        options={Object.entries(PACES).map(([key, [title]]) => [key, title])}
      />
      {pace === "rehearsal" && (
        <Note tone="warn">
          This is no dry run. With steady traffic, the change decides all real requests within about a minute.
        </Note>
      )}
      {changes.some(({ kind }) => !["rule_set", "flow"].includes(kind)) && (
        <Input label="Other flows that the change may reach" value={others} onChange={setOthers} />
      )}
      <p>The cluster compares the change with what {flow} serves now, and withdraws it if it does harm.</p>
    </>
  );
}

function RolloutForm({ flow, changes, close }: FormProps): VNode {
  const [name, setName] = useState(() => newName(changes));
  const [pace, setPace] = useState("careful");
  const [others, setOthers] = useState("");
  const challenger = withoutTexts(changes).map(({ kind, name, body }) => ({ kind, name, body: body ?? null }));
  const rollout = { rollout: name, changes: challenger, ...paceOf(flow.name, pace, others) };
  // The texts are stored now, and apply when the promotion gives their objects this meaning.
  const body = { changes: [create("rollout", name, rollout), ...changes.filter((change) => change.kind === "source")] };
  return (
    <ChangeForm
      verb="Start the rollout"
      route="/v1/changes"
      body={body}
      words={["admin", "rollout", "create", `${name}.yaml`]}
      isShown
      guard={requireCurrent}
      close={close}
      onDone={() => shipped("rollouts", name)}
      onDrafted={() => setDraft([])}
    >
      <Input label="Name" value={name} onChange={setName} required />
      <Pace flow={flow.name} changes={challenger} pace={[pace, setPace]} others={[others, setOthers]} />
    </ChangeForm>
  );
}

export const StartRollout = (props: Props): VNode => (
  <Opens title="Roll out" look="primary" disabled={!withoutTexts(props.changes).length}>
    {(close) => <RolloutForm {...props} close={close} />}
  </Opens>
);

/** Returns an arm with the draft's effect, or `null` if no arm can have it. */
function armOf({ flow, changes }: Props): Fields | null {
  const withoutLevels = (body?: Flow): string => JSON.stringify({ ...body, score: { ...body?.score, levels: null } });
  const arm: Fields = {};
  const ruleSets: Fields[] = [];
  for (const change of withoutTexts(changes)) {
    const body = change.body as Flow | undefined;
    if (change.kind === "rule_set" && flow.body.rules?.includes(change.name)) {
      ruleSets.push({ kind: change.kind, name: change.name, body });
    } else if (
      change.kind === "flow" &&
      change.name === flow.name &&
      withoutLevels(body) === withoutLevels(flow.body)
    ) {
      arm.levels = body?.score?.levels && toScores(flow.body, { ...body.score.levels });
    } else {
      return null;
    }
  }
  return { ...arm, changes: ruleSets };
}

function ExperimentForm({ metrics, ...props }: FormProps & { metrics: string[] }): VNode {
  const [name, setName] = useState(() => newName([...props.changes, props.flow]));
  const [units, setUnits] = useState("10000");
  const present = props.flow.body.score?.levels ?? { medium: 300, high: 600, critical: 850 };
  const [levels, setLevels] = useState<Record<string, string | number>>({ ...present });
  const hasEdits = props.changes.length > 0;
  const numbers = Object.fromEntries(Object.entries(levels).map(([level, from]) => [level, Number(from)]));
  const requireDifference = async (): Promise<void> => {
    if (JSON.stringify(numbers) === JSON.stringify(present))
      throw new Error("Both halves would get the same. Change a threshold.");
  };
  // As a running one, its dry run shows a clash with another experiment.
  const state = may("releaser") ? "running" : undefined;
  const [metric, setMetric] = useState(metrics[0] ?? APPROVAL_RATE.metric);
  const found = hasEdits ? armOf(props) : { levels: toScores(props.flow.body, numbers) };
  if (!found)
    return (
      <Note tone="warn">
        An arm can change the rule sets and the levels of its flow. Your edits change more, so roll them out.
      </Note>
    );
  const arms = [
    { name: "control", weight: 50 },
    { name: "new", weight: 50, ...found },
  ];
  const changes = [
    ...(metrics.length ? [] : [create("metric", metric, APPROVAL_RATE)]),
    create("experiment", name, {
      experiment: name,
      flow: props.flow.name,
      state,
      arms,
      metrics: [metric],
      analysis: { units: Number(units) },
    }),
  ];
  return (
    <ChangeForm
      verb={state ? "Start the experiment" : "Create the experiment"}
      route="/v1/changes"
      body={{ changes }}
      words={["apply", "DIR"]}
      isShown
      guard={hasEdits ? requireCurrent : requireDifference}
      close={props.close}
      onDone={() => (hasEdits ? shipped("experiments", name) : go(link(["experiments", name])))}
      onDrafted={() => hasEdits && setDraft([])}
    >
      <Input label="Name" value={name} onChange={setName} required />
      <Select
        label="Primary metric"
        value={metric}
        onChange={setMetric}
        options={(metrics.length ? metrics : [metric]).map((it) => [it, phrase(it)])}
      />
      {!metrics.length && (
        <small>
          This adds the metric approval rate. You can <a href="#/rules?tab=metric">publish others</a>, such as
          chargebacks.
        </small>
      )}
      <div class="row fields">
        {!hasEdits &&
          Object.entries(levels).map(([level, from]) => (
            <Input
              key={level}
              label={`${capital(level)} from`}
              type="number"
              required
              value={String(from)}
              onChange={(value) => setLevels({ ...levels, [level]: value })}
            />
          ))}
        <Input
          label={`${capital(nouns(noun(props.flow.body.unit)))} to compare`}
          type="number"
          required
          value={units}
          onChange={setUnits}
        />
      </div>
      <p>
        Half of them get{" "}
        {hasEdits ? "your edits." : "these thresholds of the score. To try a rule, write it, and add it to your edits."}{" "}
        {!state && "A releaser starts the experiment on its page."}
      </p>
    </ChangeForm>
  );
}

function WithMetrics(props: FormProps): VNode {
  const metrics = useLoad(() => objects("metric", false), []);
  return <Data of={metrics}>{(all) => <ExperimentForm {...props} metrics={all.map((it) => it.name)} />}</Data>;
}

export const StartExperiment = (props: Props): VNode => (
  <Opens title="Experiment" disabled={!withoutTexts(props.changes).length}>
    {(close) => <WithMetrics {...props} close={close} />}
  </Opens>
);

function WithFlow({ close }: { close: () => void }): VNode {
  const all = useLoad(flows, []).value ?? [];
  const [name, setName] = useState("");
  const flow = all.find((it) => it.name === name) ?? all[0];
  return (
    <>
      <Select label="Flow" value={flow?.name ?? ""} onChange={setName} options={all.map((it) => it.name)} />
      {flow && <WithMetrics key={flow.name} flow={flow} changes={[]} close={close} />}
    </>
  );
}

export const NewExperiment = (): VNode => (
  <Opens title="New experiment" look="primary">
    {(close) => <WithFlow close={close} />}
  </Opens>
);
