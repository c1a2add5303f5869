// The backtest of a draft on the cluster's records, with a slider for the threshold.
import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { type Api, type Failure, failureOf, mayDraft, post, type Stored } from "../api";
import { useBacktest } from "../backtests";
import { editText } from "../draft";
import { loadEditor } from "../editor/load";
import { count, percent, periodOf, short, since } from "../format";
import { money } from "../money";
import type { Flow } from "../objects";
import { go, here, link, route } from "../router";
import { noteSaved } from "../saved-drafts";
import { Badge, Card, Command, Failed, Input, Note, PeriodSelect, Rows, Select, Stats, Time } from "../ui/basics";
import { Lines } from "../ui/charts";
import { falseAlarms, Impact } from "../ui/impact";
import { LabelBadge } from "../ui/values";

type Report = Api["BacktestReport"];
interface ResultProps {
  report: Report;
  flow: Stored<Flow>;
  mayEdit: boolean;
  /** Whether the page already shows the impact, from the draft that stores it. */
  isStored?: boolean;
}

const currencyOf = (report: Report): string => report.currency ?? "";

function Threshold({ report, flow, mayEdit }: ResultProps): VNode | null {
  const curve = report.curve.toSorted((left, right) => left.threshold - right.threshold);
  const [level, setLevel] = useState("high");
  const [chosen, setChosen] = useState(
    Math.max(
      0,
      curve.findIndex((it) => it.threshold >= (flow.body.score?.levels?.high ?? 600)),
    ),
  );
  const [failure, setFailure] = useState<Failure>();
  const point = curve[Math.min(chosen, curve.length - 1)];
  if (!point) return null;
  const use = async (): Promise<void> => {
    const editor = await loadEditor();
    const isProbability = (flow.body.score?.levels?.high ?? 1) < 1;
    await editText("flow", flow.name, (text) =>
      editor.setScalar(
        text,
        `score.levels.${level}`,
        isProbability ? Number((point.probability ?? 0).toPrecision(4)) : point.threshold,
      ),
    );
  };
  const series = [
    {
      name: curve[0]?.unlabelled ? "precision so far" : "precision",
      colour: "first",
      values: curve.map((point) => (point.unlabelled ? point.precision_so_far : point.precision)),
    },
    { name: "share of fraud caught", colour: "second", values: curve.map((it) => it.recall) },
  ];
  return (
    <div class="stack">
      <label class="field">
        <span>Threshold: stop every score from {point.threshold}</span>
        <input
          type="range"
          min={0}
          max={curve.length - 1}
          value={chosen}
          aria-valuetext={String(point.threshold)}
          onInput={(event) => setChosen(Number(event.currentTarget.value))}
        />
      </label>
      <p>
        That stops {count(point.flagged)} decisions. It catches {count(point.caught)} frauds
        {report.mixes_currencies ? "" : ` with ${money(point.amount_caught, currencyOf(report))}`}, and misses{" "}
        {count(point.missed)}. False alarms: {falseAlarms(point.false_alarms, point.unlabelled)}. Outcomes that rules
        set by themselves are not in this curve.
        {report.best_threshold && ` The cost is lowest at ${report.best_threshold.threshold}.`}
      </p>
      <Lines
        name="Precision and recall by threshold"
        labels={curve.map((it) => String(it.threshold))}
        series={series}
        format={percent}
        mark={chosen}
      />
      {mayEdit && (
        <div class="row fields">
          <Select label="Level" value={level} onChange={setLevel} options={["medium", "high", "critical"]} />
          <button onClick={() => void use().catch((error: unknown) => setFailure(failureOf(error)))}>
            Put this threshold into my edits
          </button>
        </div>
      )}
      <Failed failure={failure} />
    </div>
  );
}

export function Result({ report, flow, mayEdit, isStored }: ResultProps): VNode {
  const { base, draft, impact } = report;
  const notes = report.notes.filter((note) => !impact?.warnings.includes(note));
  const move = ({ from, to }: { from: string; to: string }): VNode => (
    <>
      <Badge word={from} /> → <Badge word={to} />
    </>
  );
  return (
    <>
      <Stats
        items={[
          ["Decisions changed", count(report.changed), `of ${count(report.decisions)}`],
          ["Frauds flagged", `${count(base.caught)} → ${count(draft.caught)}`, "by any outcome but approve"],
          [
            "False alarms",
            falseAlarms(draft.false_alarms, impact?.unlabelled_alarms[1]),
            `before: ${falseAlarms(base.false_alarms, impact?.unlabelled_alarms[0])}`,
          ],
          ["Reviews a day", `${count(base.reviews.mean)} → ${count(draft.reviews.mean)}`],
        ]}
      />
      {impact && !isStored && <Impact impact={impact} />}
      <ul class="bare">
        {notes.map((note) => (
          <li key={note}>
            <small>{note}</small>
          </li>
        ))}
      </ul>
      {!!report.proof?.differing && (
        <Note tone="warn">
          {count(report.proof.differing)} of {count(report.proof.replayed)} replayed decisions differ from their records
          even without the draft.
        </Note>
      )}
      <div class="columns">
        <div class="stack">
          <Rows
            name="Changed outcomes"
            rows={report.changes}
            empty="No outcome changes."
            columns={[
              ["Outcome", move],
              ["Decisions", (it) => count(it.count), "number"],
              ["Fraud", (it) => count(it.positives), "number"],
              ["Good", (it) => count(it.negatives), "number"],
              ["Undisputed", (change) => count(change.undisputed), "number"],
              ["Unknowable", (change) => count(change.unknowable), "number"],
              [`Money ${currencyOf(report)}`, (it) => (report.mixes_currencies ? "–" : short(it.amount)), "number"],
            ]}
          />
          {report.examples.length > 0 && (
            <Rows
              name="Examples"
              rows={report.examples.slice(0, 6)}
              columns={[
                [
                  "Example",
                  (it) => (
                    <a href={link(["decisions", it.id])}>
                      <Time at={it.as_of} />
                    </a>
                  ),
                ],
                ["Outcome", move],
                ["Label", (it) => <LabelBadge label={it.label} />],
                ["Money", (it) => short(it.amount), "number"],
              ]}
            />
          )}
        </div>
        <Threshold report={report} flow={flow} mayEdit={mayEdit} />
      </div>
    </>
  );
}

/** The backtest of some changes, or of a saved draft, which then stores the totals. */
export function Backtest({
  flow,
  flows,
  changes = [],
  saved,
}: {
  flow: Stored<Flow>;
  flows: string[];
  changes?: Api["ObjectChange"][];
  saved?: Api["DraftView"];
}): VNode {
  const period = periodOf(route.value.query.period);
  const { job, failure, isRunning, start, cancel } = useBacktest(route.value.query.backtest, (backtest) =>
    location.replace(here({ backtest })),
  );
  const [tested, setTested] = useState<string>();
  const [cost, setCost] = useState("");
  const options = cost ? { costs: { false_alarm: Number(cost) } } : undefined;
  const order = {
    flow: flow.name,
    options,
    draft: saved?.name,
    changes: changes.filter((change) => change.kind !== "source"),
  };
  const state = JSON.stringify([order, period, saved?.draft.content]);
  const run = (): void => {
    setTested(state);
    start({ ...order, since: since(period) });
  };
  // The approver should find the evidence there.
  const lacksEvidence =
    !saved?.draft.backtest && saved?.draft.changes?.every((it) => ["rule_set", "source"].includes(it.kind));
  useEffect(() => void (lacksEvidence && mayDraft() && run()), [saved?.draft.content]);
  const [unstored, setUnstored] = useState<Failure>();
  useEffect(() => {
    setUnstored(undefined);
    if (!saved || !job?.report || !tested || !mayDraft()) return;
    post("/v1/drafts/{key}/backtest", { id: job.id }, { key: saved.name })
      .then(noteSaved)
      .catch((error: unknown) => setUnstored(failureOf(error)));
  }, [job?.report]);
  const isStored = !!saved?.draft.backtest?.impact && saved.draft.backtest.id === job?.id;
  const source = saved ? ["drafts", "backtest", saved.name] : ["backtest", "--catalogue", "DIR"];
  return (
    <Card title="Backtest">
      <div class="row fields">
        <Select label="Flow" value={flow.name} options={flows} onChange={(flow) => go(here({ flow }))} />
        <PeriodSelect period={period} />
        <Input label="Cost of a false alarm" type="number" value={cost} onChange={setCost} />
        {isRunning ? (
          <button onClick={cancel}>Cancel the backtest</button>
        ) : (
          <button class="primary" disabled={!saved && !order.changes.length} onClick={run}>
            Run the backtest
          </button>
        )}
      </div>
      {isRunning && (
        <label class="field">
          <span>
            Decided {count(job?.progress.done)} of {count(job?.progress.total)}. Beside live traffic a backtest takes
            its time.
          </span>
          <progress value={job?.progress.total ? job.progress.done : undefined} max={job?.progress.total || 1} />
        </label>
      )}
      <Failed failure={failure ?? unstored} />
      {job?.report && tested !== state && (
        <Note tone="warn">
          This result may be of another change, flow or period. Run the backtest again before you rely on it.
        </Note>
      )}
      {job?.report && <Result report={job.report} flow={flow} mayEdit={!saved && mayDraft()} isStored={isStored} />}
      <Command words={[...source, "--flow", flow.name, "--since", since(period).slice(0, 10)]} />
    </Card>
  );
}
