// The search for decisions, with a time series and the most frequent values.
import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { type Api, type Failure, failureOf, get, may } from "../api";
import { refreshMs } from "../counts";
import { count, groupBy, moment, periodOf, PERIODS, plural, show, since, words } from "../format";
import { useLoad } from "../load";
import { flowOf, flows, indexedFields, moneyField, queueOf } from "../objects";
import { go, here, route } from "../router";
import { type Found, readOutcomes, requireWhole, search, type Search, searchAll, toCsv } from "../search";
import { Opens } from "../ui/action";
import {
  Card,
  Command,
  Data,
  download,
  Empty,
  Failed,
  Fold,
  Gaps,
  Heading,
  Input,
  Note,
  PeriodSelect,
  Rows,
  Select,
} from "../ui/basics";
import { OutcomeBars, OUTCOMES, Span } from "../ui/charts";
import { DecisionRows, LABELS, named, unitOf, valueOf } from "../ui/values";
import { noun, phrase } from "../wording";
import { type Chosen, IDS_MAX, OpenCases } from "./open-cases";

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
  "passage",
  "truth",
  "shadow_outcome",
  "imported",
];
const SAMPLE = 300;
const PAGE = 30;
/** The browser sorts and writes CSV, so both have a limit. */
const SORTED_MAX = 10_000;
const DOWNLOADED_MAX = 50_000;
const amount = (it: Found): number => Number(it.input?.[moneyField(flowOf(it.flow))]) || 0;
const ORDERS: Record<string, [title: string, rank: (it: Found) => number]> = {
  "": ["Newest first", () => 0],
  oldest: ["Oldest first", (it) => Date.parse(it.at)],
  largest: ["Largest amount first", (it) => -amount(it)],
  smallest: ["Smallest amount first", amount],
  score: ["Highest score first", (it) => -(it.score ?? 0)],
};

function sorted(decisions: Found[], order = ""): Found[] {
  const rank = ORDERS[order]?.[1];
  return rank ? decisions.toSorted((left, right) => rank(left) - rank(right)) : decisions;
}

/** Returns the start of a day in the browser's time zone. */
function startOf(day: string, later = 0): string {
  const date = new Date(`${day}T00:00`);
  date.setDate(date.getDate() + later);
  return date.toJSON() ?? day;
}

async function findAll(query: Search): Promise<Chosen> {
  const coverage = await searchAll({ ...query, input: false }, IDS_MAX + 1);
  return { ids: coverage.decisions.map((it) => it.decision_id), coverage };
}

function Download({ query, total = 0 }: { query: () => Search; total?: number }): VNode {
  const [state, setState] = useState<{ read?: number; failure?: Failure; done?: Api["DecisionPage"] }>({});
  const run = async (): Promise<void> => {
    setState({ read: 0 });
    const asked = query();
    const done = total <= DOWNLOADED_MAX && (await searchAll(asked, DOWNLOADED_MAX + 1, (read) => setState({ read })));
    if (!done || done.next)
      throw new Error(`A download has at most ${count(DOWNLOADED_MAX)} decisions. Choose fewer days.`);

    requireWhole(done);

    const outcomes = await readOutcomes(asked, done);
    download("decisions.csv", toCsv(sorted(done.decisions, route.value.query.order), outcomes));
    setState({ done });
  };
  return (
    <>
      <button
        disabled={state.read !== undefined}
        onClick={() => void run().catch((error: unknown) => setState({ failure: failureOf(error) }))}
      >
        {state.read === undefined ? "Download CSV" : `Read ${count(state.read)}${total ? ` of ${count(total)}` : ""}…`}
      </button>
      <Failed failure={state.failure} />
      {state.done && <Gaps of={state.done} />}
    </>
  );
}

/** A filter that applies when its input is left, and not at each key. */
function Limit({ name, label, type }: { name: string; label: string; type: "date" | "number" }): VNode {
  const applied = route.value.query[name] ?? "";
  const [value, setValue] = useState(applied);
  useEffect(() => setValue(applied), [applied]);
  const apply = ({ target }: Event): void =>
    go(here({ [name]: (target as HTMLInputElement).value.replace(/^\./, "0."), cursor: null }));
  return (
    <div onChange={apply}>
      <Input label={label} type={type} value={value} onChange={setValue} />
    </div>
  );
}

function TopValues({ found }: { found: Found[] }): VNode {
  const fields = [...new Set(found.flatMap((it) => Object.keys(it.input ?? {})))].sort();
  const chosen = route.value.query.top ?? "unit";
  const field = chosen.replace(/^field\./, "");
  const valuesOf = (it: Found): { title: string; address?: string }[] => {
    if (chosen === "reason")
      return it.reasons.map((reason) => ({ title: phrase(reason), address: here({ reason, cursor: null }) }));
    const value = chosen === "unit" ? unitOf(it) : valueOf(it, field);
    return value ? [value] : it.input?.[field] == null ? [] : [{ title: show(it.input[field]) }];
  };
  const top = groupBy(found.flatMap(valuesOf), (it) => it.address ?? it.title)
    .slice(0, 6)
    .map(([, all]) => [all[0], all.length] as const);
  return (
    <>
      <Select
        label={`Among the newest ${count(found.length)}, by`}
        value={chosen}
        options={["unit", "reason", ...fields.map((name): [string, string] => [`field.${name}`, noun(name)])]}
        onChange={(top) => go(here({ top }))}
      />
      <Rows
        name="Top values"
        rows={top}
        columns={[
          ["Value", ([value]) => (value?.address ? <a href={value.address}>{value.title}</a> : value?.title)],
          ["Share", ([, times]) => <Span from={0} to={times} axis={[0, top[0]?.[1] ?? 1]} />],
          ["Count", ([, times]) => times, "number"],
        ]}
      />
    </>
  );
}

function TopCard({ query, searchKey }: { query: () => Search; searchKey: string }): VNode {
  const sample = useLoad(() => search({ ...query(), limit: SAMPLE }), [searchKey], { isFixed: true, delayMs: 200 });
  return (
    <Card title="Top values">
      <Data of={sample}>
        {({ decisions }) => (decisions.length ? <TopValues found={decisions} /> : <Empty>None.</Empty>)}
      </Data>
    </Card>
  );
}

function ScanNote({ page: { scanned, next } }: { page: Api["DecisionPage"] }): VNode | null {
  if (!scanned?.back_to) return null;
  return (
    <Note tone="plain">
      A field of this search has no index, so this page compared {plural(scanned.decisions, "decision")}, back to{" "}
      {moment(scanned.back_to)}. {next ? "The next page searches on." : "No older decision passes the other filters."}
    </Note>
  );
}

function TextFilter({ fields }: { fields: string[] }): VNode {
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
        options={[...FILTERS.slice(3), ...fields.map((field) => `field.${field}`)].map((name): [string, string] => [
          name,
          words(name.replace("field.", "")),
        ])}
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
  const limits = {
    amount_min: query.amount_min,
    amount_max: query.amount_max,
    until: query.to && startOf(query.to, 1),
  };
  const hasDays = !!(query.from || query.to);
  const searched = all?.filter((flow) => !query.flow || flow.name === query.flow) ?? [];
  const fields = [...new Set(searched.flatMap((flow) => Object.keys(flow.body.fields)))].sort();
  const indexed = searched.flatMap((flow) => indexedFields(flow.body)).map((field) => `field.${field}`);
  // Until the flows have loaded, any field may lack its index.
  const isScan = Object.keys(filters).some((name) => name.startsWith("field.") && !indexed.includes(name));

  const bounds = (): Search => ({ ...limits, since: hasDays ? query.from && startOf(query.from) : since(period) });
  const asked = (): Search => ({ ...filters, ...bounds(), scan: isScan || undefined });
  const key = JSON.stringify([filters, limits, period, query.from]);
  const [isPointed, setPointed] = useState(false);
  const [read, setRead] = useState(0);
  const page = useLoad(
    () =>
      query.order ? searchAll(asked(), SORTED_MAX, setRead) : search({ ...asked(), cursor: query.cursor, limit: PAGE }),
    [key, !query.order && query.cursor],
    { everyMs: query.cursor || query.order || isScan ? 0 : Math.min(5_000, refreshMs(period)), isFixed: true },
  );
  // The rows stand still while a person aims at one.
  const [still, setStill] = useState(page.value);
  useEffect(() => void ((!isPointed || !page.value || !still) && setStill(page.value)), [page.value, isPointed]);
  // Counts read only indexes, so a scan has none.
  const counted = hasDays ? { ...filters, ...bounds(), interval: "1d" } : { ...filters, ...limits };
  const counts = useLoad(
    async () =>
      isScan
        ? null
        : get("/v1/decision-counts", {
            scope: "cluster",
            since: since(period),
            interval: PERIODS[period].interval,
            ...counted,
          }),
    [key, isScan],
    { everyMs: refreshMs(period), isFixed: true },
  );
  const first = query.order ? Number(query.cursor) || 0 : 0;
  const next = query.order ? first + PAGE < (still?.decisions.length ?? 0) && first + PAGE : still?.next;
  const choose = (name: string, label: string, options: (string | [string, string])[]): VNode => (
    <Select
      label={label}
      value={query[name] ?? ""}
      options={[["", "any"], ...options]}
      onChange={(value) => go(here({ [name]: value, cursor: null }))}
    />
  );
  const options = Object.entries({ ...filters, ...bounds() })
    .filter(([, value]) => value)
    .flatMap(([name, value]) =>
      name.startsWith("field.")
        ? ["--field", `${name.slice(6)}=${value}`]
        : [`--${name.replace("_", "-")}`, String(value)],
    );
  return (
    <>
      <Heading title="Decisions" about={counts.value ? plural(counts.value.total.count, "decision") : "Of all nodes"}>
        <a class="button" href={here({ outcome: null, passage: "went_through", label: "positive", cursor: null })}>
          Missed fraud
        </a>
        <a class="button" href={here({ outcome: "review", passage: null, label: "negative", cursor: null })}>
          Needless reviews
        </a>
        {may("editor") && (
          <Opens title="Open as cases">
            {(close) => <OpenCases find={() => findAll(asked())} usual={queueOf(searched[0]?.body)} close={close} />}
          </Opens>
        )}
      </Heading>
      <div class="row fields">
        {choose("flow", "Flow", all?.map((flow) => flow.name) ?? [])}
        {choose("outcome", "Outcome", [...OUTCOMES])}
        {choose("label", "Label", Object.entries(LABELS))}
        {!hasDays && <PeriodSelect period={period} />}
        <Limit name="from" label="First day" type="date" />
        <Limit name="to" label="Last day" type="date" />
        <Limit name="amount_min" label="Amount from" type="number" />
        <Limit name="amount_max" label="Amount up to" type="number" />
        <TextFilter fields={fields} />
        {Object.entries(filters)
          .filter(([name]) => !FILTERS.slice(0, 3).includes(name))
          .map(([name, value]) => (
            <a key={name} class="button" href={here({ [name]: null, cursor: null })} title="Remove this filter">
              {words(name.replace("field.", ""))}: {named("", value)?.title} ×
            </a>
          ))}
      </div>
      <Fold title="Over time, and top values">
        <div class="columns">
          <Card title="Over time">
            <Data of={counts}>
              {(found) =>
                found ? (
                  <OutcomeBars counts={found} period={hasDays ? undefined : period} />
                ) : (
                  <Empty>Counts need an index on each filtered field.</Empty>
                )
              }
            </Data>
          </Card>
          <TopCard query={asked} searchKey={key} />
        </div>
      </Fold>
      <Card
        title="Results"
        side={
          <>
            {query.cursor && (
              <a class="button" href={here({ cursor: null })}>
                First page
              </a>
            )}
            {next && (
              <a class="button" href={here({ cursor: next })}>
                Next page
              </a>
            )}
            <Select
              label="Order"
              value={query.order ?? ""}
              options={Object.entries(ORDERS).map(([name, [title]]) => [name, title])}
              onChange={(order) => go(here({ order, cursor: null }))}
            />
            <Download query={asked} total={counts.value?.total.count} />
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
          {query.order && !page.isCurrent && <small>Read {count(read)} decisions to sort them.</small>}
          <Data of={{ ...page, value: page.value && (still ?? page.value) }}>
            {(found) => (
              <>
                <Gaps of={counts.value ?? found} />
                {!query.order && <ScanNote page={found} />}
                {query.order && found.next && (
                  <Note tone="warn">
                    Only the newest {count(SORTED_MAX)} decisions are sorted. Narrow the days or the amounts.
                  </Note>
                )}
                <DecisionRows
                  name="Decisions"
                  decisions={sorted(found.decisions, query.order).slice(first, first + PAGE)}
                  empty={
                    found.next
                      ? "None in the newest records. The next page searches on."
                      : "No decision matches these filters."
                  }
                />
              </>
            )}
          </Data>
        </div>
        <Command words={["decisions", ...options, ...(isScan ? ["--scan"] : [])]} />
      </Card>
    </>
  );
}
