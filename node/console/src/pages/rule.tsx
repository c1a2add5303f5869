// One rule: its condition, its hits on last week's decisions, and its way to all traffic.
import type { VNode } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { type Api, type Failure, failureOf, get, mayDraft, object, objects, type Stored } from "../api";
import { useBacktest } from "../backtests";
import { useCounts } from "../counts";
import { draft, setDraft } from "../draft";
import type { Editor } from "../editor/editor";
import { loadEditor, vocabulary } from "../editor/load";
import { count, periodOf, plural, since, words } from "../format";
import { useLoad } from "../load";
import { type Flow, moneyField, ruleId, type RuleSet } from "../objects";
import { go, here, link, objectLink, route, ruleLink } from "../router";
import {
  ALLOW,
  type FullRule,
  type Parts,
  type RecipeUse,
  renameFields,
  review,
  type RuleChange,
  type TestFix,
  toEdits,
  toParts,
} from "../rule-edit";
import { NAME_PATTERN, newName, storeDraft } from "../saved-drafts";
import { setTyped, typed } from "../typed";
import { Form } from "../ui/action";
import { Badge, Card, Data, Empty, Failed, Heading, Input, Note, Notes, PeriodSelect, Select } from "../ui/basics";
import { OutcomeBars, OUTCOMES } from "../ui/charts";
import { Caveats } from "../ui/fates";
import { capital, phrase } from "../wording";
import { Result } from "./backtest";
import { DraftPage, Path } from "./draft";
import { RecipeChoice } from "./rule-recipe";
import { BrokenTests } from "./rule-tests";
import { Thresholds } from "./rule-thresholds";

/** What a person has typed, and the rule as it was when they began. */
interface Typed {
  parts: Partial<Parts>;
  base: Parts;
  use?: RecipeUse;
  fixes?: TestFix[];
}
const NAME = new RegExp(`^${NAME_PATTERN}$`);

export const NewRule = ({ flow }: { flow: string }): VNode | null =>
  mayDraft() ? (
    <a class="button primary" href={ruleLink(flow)}>
      Write a rule
    </a>
  ) : null;

function Condition({
  flow,
  value,
  onChange,
  faults,
}: {
  flow: string;
  value: string;
  onChange: (text: string) => void;
  faults?: Api["DraftRemark"][];
}): VNode {
  const host = useRef<HTMLDivElement>(null);
  const loaded = useLoad(() => Promise.all([loadEditor(), vocabulary(flow)]), [flow], { isFixed: true });
  const [editor, setEditor] = useState<Editor>();
  const latest = useRef({ value, onChange });
  latest.current = { value, onChange };
  useEffect(() => {
    if (!host.current || !loaded.value) return;
    const [module, known] = loaded.value;
    const mounted = module.mount(host.current, {
      label: "Condition",
      text: latest.current.value,
      isCondition: true,
      isReadOnly: !mayDraft(),
      words: () => known,
      onChange: (text) => latest.current.onChange(text),
    });
    setEditor(mounted);
    return mounted.destroy;
  }, [loaded.value]);
  useLayoutEffect(() => editor?.setText(value), [editor, value]);
  useEffect(
    () =>
      editor?.setRemarks(
        (faults ?? []).filter((it) => it.path.endsWith(".when")).map((it) => ({ ...it, severity: "error" })),
      ),
    [editor, faults],
  );
  return (
    <div>
      <small aria-hidden>Condition</small>
      <Data of={loaded}>{() => null}</Data>
      <div class="editor condition" ref={host} />
    </div>
  );
}

function Preview({
  flow,
  parts,
  changes,
}: {
  flow: Stored<Flow>;
  parts: Parts;
  changes: Api["ObjectChange"][];
}): VNode {
  const period = periodOf(route.value.query.period ?? "7d");
  const { job, failure, start } = useBacktest(undefined, undefined, true);
  const values = changes.filter((it) => it.kind !== "source");
  useEffect(() => start({ flow: flow.name, since: since(period), changes: values }), [JSON.stringify(values), period]);
  const report = job?.report;
  const id = parts.id || "unnamed_rule";
  const hits = report?.draft.rules.find((it) => it.rule === id || it.rule === `${parts.set}/${id}`);
  return (
    <Card title="Backtest" side={<PeriodSelect period={period} />}>
      <Failed failure={failure} />
      {!report && !failure && (
        <progress
          aria-label="Backtest"
          value={job?.progress.total ? job.progress.done : undefined}
          max={job?.progress.total || 1}
        />
      )}
      {report && (
        <>
          {parts.state === "enabled" && (
            <p role="status">
              <strong>
                It hits {count(hits?.count ?? 0)} of {plural(report.decisions, "decision")}:
              </strong>{" "}
              {plural(hits?.positives ?? 0, "fraud")}, and {count(hits?.negatives ?? 0)} known to be good. Undisputed so
              far: {count(hits?.undisputed ?? 0)}.
            </p>
          )}
          <Result report={report} flow={flow} mayEdit={false} />
        </>
      )}
    </Card>
  );
}

function Hits({ flow, id }: { flow: string; id: string }): VNode {
  const counts = useCounts({ flow, rule: id }, "7d");
  return (
    <Card
      title="Its hits in the last 7 days"
      side={<a href={link(["decisions"], { flow, rule: id, period: "7d" })}>Show them</a>}
    >
      <Data of={counts}>
        {(found) => (
          <>
            <Caveats of={found} />
            <p>
              {plural(found.total.count, "hit")}, with {plural(found.total.labels.positive?.count ?? 0, "known fraud")}.
              {found.fates &&
                ` Undisputed so far: ${count(found.fates.decided.undisputed.count)}. Unknowable: ${count(found.fates.decided.unknowable.count)}.`}
            </p>
            <OutcomeBars counts={found} period="7d" />
          </>
        )}
      </Data>
    </Card>
  );
}

/** Says what an allow rule overrides, and names the rules that it does not. */
function AllowNote({ flow, sets }: { flow: Flow; sets: Stored<RuleSet>[] }): VNode {
  const remaining = sets
    .filter((set) => flow.rules?.includes(set.name))
    .flatMap((set) => set.body.rules)
    .filter((rule) => rule.then?.outcome === "review" || rule.then?.outcome === "challenge")
    .map((rule) => words(rule.id));
  return (
    <Note>
      An allow rule overrides the declines of other rules, except sanctions. It overrides no block.
      {remaining.length > 0 &&
        ` These rules can still ask for a review or a challenge: ${remaining.slice(0, 10).join(", ")}${remaining.length > 10 ? " and others" : ""}.`}
    </Note>
  );
}

function verbOf({ parts, served }: RuleChange): string {
  if (!served) return "Add";
  if (parts.state === served.state) return "Change";
  return parts.state === "deleted" ? "Delete" : parts.state === "disabled" ? "Disable" : "Enable";
}

function Writing({ flow, set, rule }: { flow: Stored<Flow>; set: string; rule?: FullRule }): VNode {
  const subject = route.value.parts.join("/");
  const sets = useLoad(() => objects<RuleSet>("rule_set"), []);
  const served = toParts(set, rule);
  const own = JSON.parse(typed(subject) || "null") as Typed | null;
  const parts = { ...served, ...own?.parts };
  const keep = (next: Partial<Typed>): void =>
    setTyped(subject, JSON.stringify({ parts: {}, base: served, ...own, ...next }));
  const bind = (key: keyof Parts): { value: string; onChange: (value: string) => void } => ({
    value: parts[key],
    // An update of a test holds only for the behaviour that it was made for.
    onChange: (value) =>
      value !== parts[key] &&
      keep({ parts: { ...own?.parts, [key]: value }, fixes: key === "description" ? own?.fixes : [] }),
  });
  const applyRecipe = (use?: RecipeUse): void => {
    if (!use) return keep({ use, fixes: [] });

    const fresh = toParts(parts.set, use.recipe.rule);
    const when = renameFields(fresh.when, use.names);
    const isSameRecipe = own?.use?.recipe.rule.id === fresh.id;
    keep({ use, fixes: [], parts: { ...(isSameRecipe ? own.parts : fresh), when } });
  };
  const change: RuleChange = { flow: flow.name, parts, served: rule && served, use: own?.use, fixes: own?.fixes ?? [] };
  const conflict =
    rule &&
    (Object.keys(own?.parts ?? {}) as (keyof Parts)[]).find((key) => (own?.base[key] ?? served[key]) !== served[key]);
  const isChanged = JSON.stringify(parts) !== JSON.stringify(served) && !!(parts.when.trim() || rule?.table);
  const checked = useLoad(async () => (isChanged ? review(change) : null), [JSON.stringify(change)], { delayMs: 500 });
  const preview = checked.value?.preview ?? [];
  const changes = checked.value?.changes ?? [];
  const [invalidThresholds, setInvalidThresholds] = useState(0);
  const isReady = changes.length > 0 && NAME.test(parts.id) && !conflict && !invalidThresholds;
  const ask = async (accept: string[]): Promise<void> => {
    const name = newName([{ name: parts.id }]);
    await storeDraft(
      name,
      `${verbOf(change)} the rule ${words(parts.id)}. ${parts.description}`.trim().slice(0, 500),
      changes,
      "",
      accept,
    );
    setTyped(subject, "");
    go(here({ draft: name, flow: flow.name, period: null }));
  };
  const [failure, setFailure] = useState<Failure>();
  const addToEdits = async (): Promise<void> => {
    setDraft(await toEdits(change, draft.value));
    setTyped(subject, "");
    go(link(["change"]));
  };
  const remarks = (all?: Api["DraftRemark"][]): string[] | undefined =>
    all?.slice(0, 5).map((it) => capital(it.message.replace(/^column \d+: /, "")));
  const setState = bind("state").onChange;
  const fields = (
    <fieldset class="stack" disabled={!mayDraft()}>
      {!rule && <RecipeChoice flow={flow.body} use={own?.use} onChange={applyRecipe} />}
      {parts.state === "deleted" && <Note tone="warn">This change deletes the rule and its tests.</Note>}
      {parts.state === "disabled" && (
        <Note tone="warn">
          {served.state === "disabled" ? "This rule is disabled." : "This change disables the rule."} It keeps its
          condition, and never hits.
        </Note>
      )}
      <div class="columns narrow">
        {!rule && (
          <Input
            label="Name"
            value={parts.id}
            onChange={(name) => bind("id").onChange(name.toLowerCase().replaceAll(" ", "_"))}
            required
            pattern={NAME_PATTERN}
            placeholder="many_cards"
          />
        )}
        <Input label="Description, which a customer may read" {...bind("description")} />
      </div>
      <Condition flow={flow.name} {...bind("when")} faults={checked.value?.faults} />
      <small>
        Names complete as you type, and Ctrl Space lists them. For example:{" "}
        <code>
          {moneyField(flow.body)} &gt; 500 &amp;&amp; window_count("1h", {flow.body.unit ?? "FIELD"}) &gt;= 3
        </code>
      </small>
      <Thresholds {...bind("when")} onInvalid={(change) => setInvalidThresholds((count) => count + change)} />
      {invalidThresholds > 0 && <Note tone="bad">Write a threshold like 2000 or 11.5, without a comma or a unit.</Note>}
      <div class="row fields">
        <Select
          label="Outcome, at least"
          {...bind("outcome")}
          options={[
            ["", "by the score"],
            ...OUTCOMES.filter((outcome) => outcome !== "approve" || served.outcome === outcome),
            [ALLOW, "allow: override declines and the score"],
          ]}
        />
        <Input label="Points" type="number" {...bind("points")} />
        {!rule && <Select label="Rule set" {...bind("set")} options={flow.body.rules ?? []} />}
      </div>
      {parts.outcome === ALLOW && <AllowNote flow={flow.body} sets={sets.value ?? []} />}
      <Failed failure={checked.failure ?? failure} />
      <Notes tone="bad" notes={remarks(checked.value?.faults)} />
      <Notes tone="warn" notes={remarks(checked.value?.findings.filter((it) => it.code === "windows_partial"))} />
      {own && conflict && (
        <Note tone="bad">
          Somebody has changed the same part since you began. It is now: <code>{served[conflict] || "empty"}</code>{" "}
          <button type="button" onClick={() => keep({ ...own, base: { ...own.base, [conflict]: served[conflict] } })}>
            Replace it with mine
          </button>
        </Note>
      )}
    </fieldset>
  );
  return (
    <>
      <Heading title={rule ? phrase(rule.id) : "New rule"} about={`Rule of ${words(flow.name)}`}>
        {rule?.table && (
          <a class="button" href={objectLink("table", rule.table.name)}>
            Its table
          </a>
        )}
        {rule && (
          <a class="button" href={objectLink("rule_set", set, { rule: rule.id })}>
            Tests and YAML
          </a>
        )}
        {rule && mayDraft() && parts.state !== "deleted" && (
          <>
            <button onClick={() => setState(parts.state === "disabled" ? "enabled" : "disabled")}>
              {parts.state === "disabled" ? "Enable" : "Disable"}
            </button>
            <button class="danger" onClick={() => setState("deleted")}>
              Delete
            </button>
          </>
        )}
        {own && <button onClick={() => setTyped(subject, "")}>Discard</button>}
        {own && (
          <button
            disabled={!isReady}
            onClick={() => void addToEdits().catch((error: unknown) => setFailure(failureOf(error)))}
          >
            Add to my edits
          </button>
        )}
      </Heading>
      {rule && <Drafts id={rule.id} />}
      {(isChanged || !rule) && <Path at={preview.length ? 1 : 0} />}
      <Card>
        {mayDraft() ? (
          <Form verb="Ask for approval" disabled={!isReady} onSubmit={ask} accepts>
            {fields}
          </Form>
        ) : (
          fields
        )}
      </Card>
      <BrokenTests broken={checked.value?.broken ?? []} fixes={change.fixes} onChange={(fixes) => keep({ fixes })} />
      {preview.length > 0 && <Preview flow={flow} parts={parts} changes={preview} />}
      {rule && !isChanged && (
        <Data of={sets}>{(all) => <Hits flow={flow.name} id={ruleId(flow.body, all, set, rule.id)} />}</Data>
      )}
    </>
  );
}

/** The drafts that this page has made have the rule's name and a time. */
function Drafts({ id }: { id: string }): VNode {
  const all = useLoad(() => get("/v1/drafts"), []).value?.drafts ?? [];
  const own = all.filter((it) => it.name.replace(/-\d{10}$/, "") === id.slice(0, 40));
  return (
    <>
      {own.slice(0, 3).map((it) => (
        <Note key={it.name} tone="plain">
          <Badge word={it.state} /> <a href={here({ draft: it.name })}>{it.draft.why}</a>
        </Note>
      ))}
    </>
  );
}

export function RulePage({ name }: { name: string }): VNode {
  const [, set = "", id] = route.value.parts;
  const loaded = useLoad(
    () => Promise.all([object<Flow>("flow", name), id ? object<RuleSet>("rule_set", set) : null]),
    [],
  );
  if (route.value.query.draft) return <DraftPage name={route.value.query.draft} />;
  return (
    <Data of={loaded}>
      {([flow, stored]) => {
        const rule = stored?.body.rules.find((it) => it.id === id);
        const chosen = id ? rule && set : flow.body.rules?.at(-1);
        if (chosen) return <Writing flow={flow} set={chosen} rule={rule} />;
        return (
          <>
            <Heading title="No such rule" />
            <Empty>
              {id
                ? "The rule set no longer has it, or does not have it yet."
                : 'The flow has no rule set yet. Create one, and name it under "rules" in the flow.'}
            </Empty>
          </>
        );
      }}
    </Data>
  );
}
