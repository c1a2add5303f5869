// One decision: its way through the flow, and what became of it.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Api, get, mayDraft } from "../api";
import { useBacktest } from "../backtests";
import { command, latency, NONE, plural, show, signed, sum, words } from "../format";
import { useLoad } from "../load";
import { link, objectLink } from "../router";
import {
  Badge,
  Card,
  type Child,
  Data,
  Empty,
  Facts,
  Failed,
  Heading,
  Note,
  Notes,
  Rows,
  Select,
  Steps,
  Time,
  toneOf,
} from "../ui/basics";
import { Span } from "../ui/charts";
import { UnitLink } from "./decisions";
import { NewRule } from "./new-rule";
import { AddTest, Reported, WhatIf } from "./what-if";

export type Explained = Api["ExplainedDecision"];
const values = (named: Api["NamedValue"][]): [string, string][] => named.map(({ name, value }) => [name, show(value)]);
const ruleLink = (rule: Api["RuleExplained"]): string =>
  objectLink("rule_set", rule.set.split("@")[0] ?? "", { rule: rule.id });

function Waterfall({ points, hits }: Pick<Explained, "points" | "hits">): VNode {
  if (points?.score == null) return <Empty>This flow gave no score.</Empty>;
  const parts = points.parts
    .filter((part) => part.points)
    .sort((left, right) => (right.points ?? 0) - (left.points ?? 0));
  const rows: { name: string; from: number; to: number; colour: string }[] = [
    { name: "base", from: 0, to: points.base, colour: "edge" },
  ];
  const add = (name: string, change: number): void => {
    const from = rows.at(-1)?.to ?? 0;
    rows.push({ name, from, to: from + change, colour: change > 0 ? "decline" : "approve" });
  };
  for (const part of parts) add(part.source, part.points ?? 0);
  const rest = points.score - points.base - sum(parts.map((part) => part.points ?? 0));
  if (rest) add(rest > 0 ? "raised by a floor" : "cut by a cap", rest);
  rows.push({ name: "score", from: 0, to: points.score, colour: "challenge" });
  const { medium, high, critical } = points.thresholds;
  const axis: [number, number] = [
    Math.min(0, ...rows.map((row) => row.to)),
    Math.max(1_000, ...rows.map((row) => row.to)),
  ];
  const named = (source: string): VNode | string => {
    const rule = hits.find((hit) => `rule:${hit.id}` === source);
    return rule ? <a href={ruleLink(rule)}>{rule.id}</a> : source;
  };
  return (
    <>
      <Rows
        name="Score"
        rows={rows}
        columns={[
          ["Source", (row) => named(row.name)],
          ["From the base to the score", (row) => <Span {...row} axis={axis} marks={[medium, high, critical]} />],
          [
            "Points",
            (row) => (["base", "score"].includes(row.name) ? <strong>{row.to}</strong> : signed(row.to - row.from)),
            "number",
          ],
        ]}
      />
      <small>
        The lines are the levels{points.segment && ` of the segment ${points.segment}`}: medium from {medium}, high from{" "}
        {high}, critical from {critical}.
      </small>
    </>
  );
}

function RulesCard({ found }: { found: Explained }): VNode {
  const groups = { hits: found.hits, unknown: found.unknown, misses: found.misses, disabled: found.disabled };
  const [group, setGroup] = useState<keyof typeof groups>("hits");
  const cause = (rule: Api["RuleExplained"]): string =>
    rule.failing
      ? `false: ${rule.failing.text}`
      : rule.causes.map((it) => it.text).join("; ") ||
        rule.reads.map(({ name, value }) => `${name} = ${show(value)}`).join(", ");
  const options = Object.entries(groups).map(([name, rules]): [string, string] => [name, `${name} (${rules.length})`]);
  return (
    <Card
      title="Rules"
      side={<Select label="Show" value={group} options={options} onChange={(name) => setGroup(name as typeof group)} />}
    >
      <Rows
        name="Rules"
        rows={groups[group]}
        columns={[
          [
            "Rule",
            (rule) => (
              <>
                <a href={ruleLink(rule)}>{rule.id}</a> {rule.snoozed && <Badge word="snoozed" />}
              </>
            ),
          ],
          ["What it read", (rule) => <code>{cause(rule)}</code>],
        ]}
      />
    </Card>
  );
}

function Contributions({ model }: { model: Api["ModelContributions"] }): VNode {
  const reach = Math.max(...model.contributions.map((it) => Math.abs(it.value)));
  return (
    <Card title={`Model ${model.model}`} side={<a href={objectLink("model", model.model)}>Open</a>}>
      <Rows
        name={`Contributions to ${model.stage}`}
        rows={model.contributions.slice(0, 8)}
        empty={model.unavailable ?? "None."}
        columns={[
          ["Column", (it) => it.column],
          ["Value", (it) => it.feature],
          [
            `Towards ${model.label ?? "unusual"}`,
            (it) => (
              <Span
                from={0}
                to={it.value}
                axis={[-reach, reach]}
                marks={[0]}
                colour={it.value > 0 ? "decline" : "approve"}
              />
            ),
          ],
          ["Effect", (it) => signed(it.value), "number"],
        ]}
      />
    </Card>
  );
}

function Blame({ id }: { id: string }): VNode {
  const { job, failure, isRunning, start } = useBacktest();
  const blame = job?.blame;
  return (
    <Card
      title="Which change caused it?"
      side={
        !blame && (
          <button disabled={isRunning} onClick={() => start({ blame: id })}>
            {isRunning ? "Searching…" : "Find the change"}
          </button>
        )
      }
    >
      <Failed failure={failure} />
      {blame?.cause && (
        <p>
          <a href={link(["history"], { revision: blame.cause.revision })}>Revision {blame.cause.revision}</a> by{" "}
          {blame.cause.author}: “{blame.cause.why}”.{" "}
          {blame.outcome_before ? (
            <>
              Before it, the outcome was <Badge word={blame.outcome_before} />
            </>
          ) : (
            "Before it, the flow did not decide this request."
          )}
        </p>
      )}
      <Notes notes={blame?.notes} />
      <pre>{command("verdict", "backtest", "--blame", id)}</pre>
    </Card>
  );
}

/** A decision in two columns. A page may add its own cards near the top of each. */
export function Explanation({ found, left, right }: { found: Explained; left?: Child; right?: Child }): VNode {
  const decision = found.decision as Partial<Api["Decision"]>;
  const features = found.derived.filter(({ name }) => name.startsWith("features."));
  const results = found.derived.filter((it) => !features.includes(it) && it.value != null);
  const why = decision.principal_reasons ?? [];
  return (
    <>
      {!!decision.degraded?.length && (
        <Note tone="warn">Partial: this decision was made with {decision.degraded.map(words).join(", ")}.</Note>
      )}
      <Steps
        steps={[
          ["Input", plural(Object.keys(found.input).length, "field")],
          ["Windows", `${plural(found.windows.length, "window")}, ${plural(features.length, "feature")}`],
          [
            "Rules",
            `${found.hits.length} of ${found.hits.length + found.misses.length + found.unknown.length} hit`,
            found.hits.length ? "warn" : undefined,
          ],
          [
            "Models",
            results
              .map(
                ({ name, value }) =>
                  `${name.replace("scores.", "")} ${typeof value === "number" ? value.toFixed(2) : show(value)}`,
              )
              .join(", ") || "none ran",
          ],
          [`Score ${found.points?.score ?? NONE}`, `level ${found.points?.level ?? NONE}`],
          [
            found.outcome,
            [
              ...found.outcomes.filter((it) => it.outcome === found.outcome && !it.suppressed).map((it) => it.source),
              ...(decision.abstained ?? []),
            ].join(", "),
            toneOf(found.outcome),
          ],
        ]}
      />
      <div class="columns">
        <div class="stack">
          {why.length > 0 && (
            <Card title="Why">
              <ul class="bare">
                {why.map((it) => (
                  <li key={it.code}>
                    {it.text ?? it.source} <small>{it.code}</small>
                  </li>
                ))}
              </ul>
            </Card>
          )}
          {left}
          <Card title="Score">
            <Waterfall {...found} />
          </Card>
          <RulesCard found={found} />
          {found.models.map((model) => (
            <Contributions key={model.stage} model={model} />
          ))}
        </div>
        <div class="stack">
          {right}
          {(!right || found.observed.length > 0) && (
            <Card title="Later outcomes">
              <Reported outcomes={found.observed} />
            </Card>
          )}
          <Card title="Input">
            <Facts
              items={[
                ["unit", <UnitLink unit={found.unit} />],
                ...Object.entries(found.input).map(([name, value]): [string, string] => [name, show(value)]),
              ]}
            />
          </Card>
          <Card title="Windows and features">
            <Facts items={values([...found.windows, ...features])} />
          </Card>
          <Card title="Record">
            <Facts
              items={[
                ["id", <code>{found.decision_id}</code>],
                ["request id", decision.request_id],
                ["took", latency(decision.took_us)],
                ["revision", <a href={link(["history"], { revision: found.revision })}>{found.revision}</a>],
                ...(decision.exposures ?? []).map((it): [string, VNode] => [
                  it.kind,
                  <a href={objectLink(it.kind, it.key)}>
                    {it.key}: {it.arm}
                  </a>,
                ]),
                ...found.flags.map((it): [string, string] => [`flag ${it.key}`, it.variant ?? NONE]),
              ]}
            />
            <pre>{command("verdict", "explain", found.decision_id)}</pre>
          </Card>
          <Blame id={found.decision_id} />
        </div>
      </div>
    </>
  );
}

export function DecisionPage({ name }: { name: string }): VNode {
  const loaded = useLoad(() => get("/v1/decisions/{key}", { key: name }), [name], { everyMs: 30_000, isFixed: true });
  const found = loaded.value;
  return (
    <>
      <Heading
        title="Decision"
        about={
          found && (
            <>
              <Badge word={found.outcome} /> {found.flow} · <Time at={found.received_at} /> ·{" "}
              <UnitLink unit={found.unit} />
            </>
          )
        }
      >
        {found && <WhatIf found={found} />}
        {found && mayDraft() && (
          <>
            <AddTest found={found} />
            <NewRule flow={found.flow} />
          </>
        )}
      </Heading>
      <Data of={loaded}>{(found) => <Explanation found={found} />}</Data>
    </>
  );
}
