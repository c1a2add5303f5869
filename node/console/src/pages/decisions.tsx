// The search for decisions, with a time series and the most frequent values.
import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { type Api, get, may } from "../api";
import { refreshMs, useCounts } from "../counts";
import { command, count, NONE, periodOf, plural, short, show, since } from "../format";
import { useLoad } from "../load";
import { flows, moneyField } from "../objects";
import { go, here, link, route } from "../router";
import type { Parameters } from "../routes";
import { Opens } from "../ui/action";
import { Badge, Card, Data, Empty, Gaps, Heading, Input, PeriodSelect, Rows, Select, Time } from "../ui/basics";
import { OutcomeBars, OUTCOMES, Span } from "../ui/charts";
import { type Chosen, IDS_MAX, OpenCases } from "./open-cases";

type Search = Parameters<"get", "/v1/decisions">;
type Found = Api["FoundDecision"];
const FILTERS = [
  "flow",
  "outcome",
  "label",
  "unit",
  "request_id",
  "rule",
  "reason",
  "model",
  "score_min",
  "score_max",
  "revision",
];
const LABELS: Record<string, string> = { positive: "fraud", negative: "good", unknown: "unknown" };
const SAMPLE = 300;
export const REDACTED = "[redacted]";

export const LabelBadge = ({ label }: { label?: string | null }): VNode =>
  label && label !== "unknown" ? <Badge word={label} text={LABELS[label]} /> : <>{NONE}</>;
export const UnitLink = ({ unit }: { unit?: string | null }): VNode =>
  unit && unit !== REDACTED ? <a href={link(["units", unit])}>{unit}</a> : <>{unit ?? NONE}</>;

function search(query: Search): Promise<Api["DecisionPage"]> {
  return get("/v1/decisions", { ...query, scope: "cluster", input: true });
}

/** Reads the pages of a search, until it ends or has too many decisions for cases. */
async function findAll(query: Search): Promise<Chosen> {
  const chosen: Chosen = { ids: [] };
  let cursor: string | null | undefined;
  do {
    const page = await get("/v1/decisions", { ...query, scope: "cluster", limit: IDS_MAX, cursor });
    chosen.ids.push(...page.decisions.map((it) => it.decision_id));
    if (!chosen.coverage?.missing?.length) chosen.coverage = page;
    cursor = page.next;
  } while (cursor && chosen.ids.length <= IDS_MAX);
  return chosen;
}

function TopValues({ found, indexed }: { found: Found[]; indexed: string[] }): VNode {
  const fields = [...new Set(found.flatMap((it) => Object.keys(it.input ?? {})))].sort();
  const chosen = route.value.query.top ?? "unit";
  const field = chosen.replace(/^field\./, "");
  const valuesOf = (it: Found): unknown[] =>
    chosen === "unit" ? [it.unit] : chosen === "reason" ? it.reasons : [it.input?.[field]];
  const counts = new Map<string, number>();
  for (const value of found.flatMap(valuesOf))
    if (value != null) counts.set(show(value), (counts.get(show(value)) ?? 0) + 1);
  const top = [...counts].sort((left, right) => right[1] - left[1]).slice(0, 6);
  const canFilter = (value: string): boolean => value !== REDACTED && (chosen === field || indexed.includes(field));
  return (
    <>
      <Select
        label={`Among the newest ${count(found.length)}, by`}
        value={chosen}
        options={["unit", "reason", ...fields.map((name): [string, string] => [`field.${name}`, name])]}
        onChange={(top) => go(here({ top }))}
      />
      <Rows
        name="Top values"
        rows={top}
        columns={[
          [
            "Value",
            ([value]) => (canFilter(value) ? <a href={here({ [chosen]: value, cursor: null })}>{value}</a> : value),
          ],
          ["Share", ([, times]) => <Span from={0} to={times} axis={[0, top[0]?.[1] ?? 1]} />],
          ["Count", ([, times]) => times, "number"],
        ]}
      />
    </>
  );
}

function TextFilter({ indexed }: { indexed: string[] }): VNode {
  const [name, setName] = useState("unit");
  const [value, setValue] = useState("");
  const submit = (event: Event): void => {
    event.preventDefault();
    go(here({ [name]: value.trim(), cursor: null }));
    setValue("");
  };
  return (
    <form class="row fields" onSubmit={submit}>
      <Select
        label="Filter"
        value={name}
        onChange={setName}
        options={[...FILTERS.slice(3), ...indexed.map((field): [string, string] => [`field.${field}`, field])]}
      />
      <Input label="Value" value={value} onChange={setValue} required />
      <button>Add filter</button>
    </form>
  );
}

export function DecisionsPage(): VNode {
  const { query } = route.value;
  const all = useLoad(flows, []).value;
  const period = periodOf(query.period);
  const filters = Object.fromEntries(
    Object.entries(query).filter(([name]) => FILTERS.includes(name) || name.startsWith("field.")),
  );
  const key = JSON.stringify([filters, period]);
  const counts = useCounts(filters, period);
  const [isPointed, setPointed] = useState(false);
  const page = useLoad(
    () => search({ ...filters, since: since(period), cursor: query.cursor, limit: 30 }),
    [key, query.cursor],
    { everyMs: query.cursor ? 0 : Math.min(5_000, refreshMs(period)), isFixed: true },
  );
  // The rows stand still while a person aims at one.
  const [still, setStill] = useState(page.value);
  useEffect(() => void ((!isPointed || !page.value || !still) && setStill(page.value)), [page.value, isPointed]);
  const sample = useLoad(() => search({ ...filters, since: since(period), limit: SAMPLE }), [key], {
    isFixed: true,
    delayMs: 200,
  });
  const searched = all?.filter((flow) => !query.flow || flow.name === query.flow) ?? [];
  const indexed = [
    ...new Set(
      searched.flatMap((flow) =>
        Object.entries(flow.body.fields)
          .filter(([, it]) => it.indexed)
          .map(([name]) => name),
      ),
    ),
  ];
  const choose = (name: string, label: string, options: (string | [string, string])[]): VNode => (
    <Select
      label={label}
      value={query[name] ?? ""}
      options={[["", "any"], ...options]}
      onChange={(value) => go(here({ [name]: value, cursor: null }))}
    />
  );
  const options = Object.entries(filters).flatMap(([name, value]) =>
    name.startsWith("field.") ? ["--field", `${name.slice(6)}=${value}`] : [`--${name.replace("_", "-")}`, value],
  );
  const money = (it: Found): unknown => it.input?.[moneyField(all?.find((flow) => flow.name === it.flow)?.body)];
  return (
    <>
      <Heading
        title="Decisions"
        about={
          counts.value
            ? `${plural(counts.value.total.count, "decision")}${counts.value.total.amount ? `, ${short(counts.value.total.amount)} in money` : ""}`
            : "Of all nodes"
        }
      >
        <a class="button" href={here({ outcome: "approve", label: "positive", cursor: null })}>
          Missed fraud
        </a>
        <a class="button" href={here({ outcome: "review", label: "negative", cursor: null })}>
          Needless reviews
        </a>
        {may("editor") && (
          <Opens title="Open as cases">
            {(close) => (
              <OpenCases
                find={() => findAll({ ...filters, since: since(period) })}
                usual={searched[0]?.body.review?.queue}
                close={close}
              />
            )}
          </Opens>
        )}
      </Heading>
      <div class="row fields">
        {choose("flow", "Flow", all?.map((flow) => flow.name) ?? [])}
        {choose("outcome", "Outcome", [...OUTCOMES])}
        {choose("label", "Label", Object.entries(LABELS))}
        <PeriodSelect period={period} />
        <TextFilter indexed={indexed} />
        {Object.entries(filters)
          .filter(([name]) => !FILTERS.slice(0, 3).includes(name))
          .map(([name, value]) => (
            <a key={name} class="button" href={here({ [name]: null, cursor: null })} title="Remove this filter">
              {name}: {value} ×
            </a>
          ))}
      </div>
      <div class="columns">
        <Card title="Over time">
          <Data of={counts}>
            {(found) => (
              <>
                <Gaps of={found} />
                <OutcomeBars counts={found} period={period} />
              </>
            )}
          </Data>
        </Card>
        <Card title="Top values">
          <Data of={sample}>
            {({ decisions }) =>
              decisions.length ? <TopValues found={decisions} indexed={indexed} /> : <Empty>None.</Empty>
            }
          </Data>
        </Card>
      </div>
      <Card
        title="Newest first"
        side={
          <>
            {query.cursor && <a href={here({ cursor: null })}>Newest</a>}
            {still?.next && <a href={here({ cursor: still.next })}>Older</a>}
          </>
        }
      >
        <div
          class="stack"
          onPointerEnter={() => setPointed(true)}
          onPointerLeave={() => setPointed(false)}
          onFocusIn={() => setPointed(true)}
          onFocusOut={() => setPointed(false)}
        >
          <Data of={{ ...page, value: page.value && (still ?? page.value) }}>
            {(found) => (
              <>
                {!counts.value && <Gaps of={found} />}
                <Rows
                  name="Decisions"
                  rows={found.decisions}
                  empty={
                    found.next
                      ? "None in the newest records. Choose Older to search on."
                      : "No decision matches these filters."
                  }
                  columns={[
                    [
                      "Time",
                      (it) => (
                        <a href={link(["decisions", it.decision_id])}>
                          <Time at={it.at} />
                        </a>
                      ),
                    ],
                    ["Flow", (it) => it.flow],
                    ["Outcome", (it) => <Badge word={it.outcome} />],
                    ["Unit", (it) => (it.erased ? "erased" : <UnitLink unit={it.unit} />)],
                    ["Amount", (it) => show(money(it) ?? NONE), "number"],
                    ["Score", (it) => it.score ?? NONE, "number"],
                    ["Label", (it) => <LabelBadge label={it.label} />],
                    [
                      "Reasons",
                      (it) => (
                        <small>
                          {it.unreadable ?? it.reasons.slice(0, 3).join(", ")}
                          {it.reasons.length > 3 && ` +${it.reasons.length - 3}`}
                        </small>
                      ),
                    ],
                  ]}
                />
              </>
            )}
          </Data>
        </div>
        <pre>{command("verdict", "decisions", ...options, "--since", since(period).slice(0, 16) + ":00Z")}</pre>
      </Card>
    </>
  );
}
