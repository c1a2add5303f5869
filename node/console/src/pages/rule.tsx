// One rule: its condition, its hits on last week's decisions, and its way to all traffic.
import type { VNode } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { type Api, type Failure, failureOf, get, mayDraft, object, objects, type Stored } from "../api";
import { useBacktest } from "../backtests";
import { useCounts } from "../counts";
import { asText, check, type Edit, findEdit, readOriginal, setEdit } from "../draft";
import type { Editor } from "../editor/editor";
import { loadEditor, vocabulary } from "../editor/load";
import { count, periodOf, plural, since, words } from "../format";
import { useLoad } from "../load";
import { type Flow, moneyField, type Rule, ruleId, type RuleSet } from "../objects";
import { go, here, link, objectLink, route, ruleLink } from "../router";
import { NAME_PATTERN, newName, storeDraft } from "../saved-drafts";
import { setTyped, typed } from "../typed";
import { Form } from "../ui/action";
import { Badge, Card, Data, Empty, Failed, Heading, Input, Note, Notes, PeriodSelect, Select } from "../ui/basics";
import { OutcomeBars, OUTCOMES } from "../ui/charts";
import { Caveats } from "../ui/fates";
import { capital, phrase } from "../wording";
import { Result } from "./backtest";
import { DraftPage, Path } from "./draft";

type Parts = Record<"id" | "set" | "description" | "when" | "points" | "outcome", string>;
/** What a person has typed, and the rule as it was when they began. */
interface Typed {
  parts: Partial<Parts>;
  base: Parts;
}
const NAME = new RegExp(`^${NAME_PATTERN}$`);

export const NewRule = ({ flow }: { flow: string }): VNode | null =>
  mayDraft() ? (
    <a class="button primary" href={ruleLink(flow)}>
      Write a rule
    </a>
  ) : null;

/** Applies the typed parts to the newest text of the rule set, so that others' changes stay. */
async function toEdit(parts: Parts, old: Parts, isNew: boolean, original?: Edit): Promise<Edit> {
  const editor = await loadEditor();
  const from = original ?? (await readOriginal("rule_set", parts.set));
  let text = asText("rule_set", original?.after ?? from.before);
  const { rules } = editor.readYaml(text) as RuleSet;
  const effect = { points: Number(parts.points) || undefined, outcome: parts.outcome || undefined };
  const when = parts.when.trim();
  if (isNew) {
    const rule = { id: parts.id || "unnamed_rule", description: parts.description || undefined, when, then: effect };
    return { ...from, after: editor.append(text, "rules", rule) };
  }
  const position = rules.findIndex((it) => it.id === parts.id);
  if (position < 0) throw new Error("Somebody has removed this rule.");
  const set = (key: string, value: unknown): string => (text = editor.setInMap(text, `rules[${position}]`, key, value));
  if (parts.when !== old.when) set("when", when);
  if (parts.description !== old.description) set("description", parts.description);
  const altered = (["points", "outcome"] as const).filter((key) => parts[key] !== old[key]);
  const then = rules[position]?.then ?? {};
  // Single values keep the comments beside them.
  if (altered.every((key) => key in then && effect[key] !== undefined))
    for (const key of altered) text = editor.setInMap(text, `rules[${position}].then`, key, effect[key]);
  else set("then", { ...then, ...effect });
  return { ...from, after: text };
}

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

function Preview({ flow, id, changes }: { flow: Stored<Flow>; id: string; changes: Api["ObjectChange"][] }): VNode {
  const period = periodOf(route.value.query.period ?? "7d");
  const { job, failure, start } = useBacktest(undefined, undefined, true);
  const values = changes.filter((it) => it.kind !== "source");
  useEffect(() => start({ flow: flow.name, since: since(period), changes: values }), [JSON.stringify(values), period]);
  const report = job?.report;
  const hits = report?.draft.rules.find((it) => it.rule === id || it.rule === `${values[0]?.name}/${id}`);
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
          <p role="status">
            <strong>
              It hits {count(hits?.count ?? 0)} of {plural(report.decisions, "decision")}:
            </strong>{" "}
            {plural(hits?.positives ?? 0, "fraud")}, and {count(hits?.negatives ?? 0)} known to be good. Undisputed so
            far: {count(hits?.undisputed ?? 0)}.
          </p>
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

function Writing({ flow, set, rule }: { flow: Stored<Flow>; set: string; rule?: Rule }): VNode {
  const subject = route.value.parts.join("/");
  const sets = useLoad(() => objects<RuleSet>("rule_set"), []);
  const served: Parts = {
    set,
    id: rule?.id ?? "",
    description: rule?.description ?? "",
    when: rule?.when?.trim() ?? "",
    points: String(rule?.then?.points ?? ""),
    outcome: rule ? String(rule.then?.outcome ?? "") : "review",
  };
  const own = JSON.parse(typed(subject) || "null") as Typed | null;
  const parts = { ...served, ...own?.parts };
  const keep = (next: Typed): void => setTyped(subject, JSON.stringify(next));
  const bind = (key: keyof Parts): { value: string; onChange: (value: string) => void } => ({
    value: parts[key],
    onChange: (value) => keep({ parts: { ...own?.parts, [key]: value }, base: own?.base ?? served }),
  });
  const conflict =
    rule && (Object.keys(own?.parts ?? {}) as (keyof Parts)[]).find((key) => own?.base[key] !== served[key]);
  const isChanged = JSON.stringify(parts) !== JSON.stringify(served) && !!(parts.when.trim() || rule?.table);
  const checked = useLoad(
    async () => (isChanged ? check([await toEdit(parts, served, !rule)]) : null),
    [JSON.stringify([parts, served])],
    { delayMs: 500 },
  );
  const changes = checked.value?.changes ?? [];
  const isReady = changes.length > 0 && NAME.test(parts.id) && !conflict;
  const ask = async (): Promise<void> => {
    const name = newName([{ name: parts.id }]);
    await storeDraft(
      name,
      `${rule ? "Change" : "Add"} the rule ${words(parts.id)}. ${parts.description}`.trim().slice(0, 500),
      changes,
      "",
    );
    setTyped(subject, "");
    go(here({ draft: name, flow: flow.name, period: null }));
  };
  const [failure, setFailure] = useState<Failure>();
  const addToEdits = async (): Promise<void> => {
    const edit = await toEdit(parts, served, !rule, findEdit("rule_set", parts.set));
    setEdit(edit, edit.after);
    setTyped(subject, "");
    go(link(["change"]));
  };
  const remarks = (all?: Api["DraftRemark"][]): string[] | undefined =>
    all?.slice(0, 5).map((it) => capital(it.message.replace(/^column \d+: /, "")));
  const fields = (
    <fieldset class="stack" disabled={!mayDraft()}>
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
      <div class="row fields">
        <Select label="Outcome, at least" {...bind("outcome")} options={[["", "by the score"], ...OUTCOMES]} />
        <Input label="Points" type="number" {...bind("points")} />
        {!rule && <Select label="Rule set" {...bind("set")} options={flow.body.rules ?? []} />}
      </div>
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
      {(isChanged || !rule) && <Path at={changes.length ? 1 : 0} />}
      <Card>
        {mayDraft() ? (
          <Form verb="Ask for approval" disabled={!isReady} onSubmit={ask}>
            {fields}
          </Form>
        ) : (
          fields
        )}
      </Card>
      {changes.length > 0 && <Preview flow={flow} id={parts.id || "unnamed_rule"} changes={changes} />}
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
