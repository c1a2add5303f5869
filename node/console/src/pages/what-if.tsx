// What a person does with a decision: try another input, or keep it as a test.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Api, type Fields, object, parse, post } from "../api";
import { check, draft, editText } from "../draft";
import { loadEditor } from "../editor/load";
import { NONE, show } from "../format";
import { useLoad } from "../load";
import type { Flow } from "../objects";
import { go, objectLink } from "../router";
import { Form, Opens } from "../ui/action";
import { Badge, Data, Facts, Input, Note, Rows, Select, Time } from "../ui/basics";
import { OUTCOMES } from "../ui/charts";
import { describeOutcome, phrase, REDACTED } from "../wording";

type Props = { found: Api["ExplainedDecision"] };

export function Reported({
  name = "Later outcomes",
  outcomes,
}: {
  name?: string;
  outcomes: Api["ReportedOutcome"][];
}): VNode {
  return (
    <Rows
      name={name}
      rows={outcomes}
      empty="Nothing has been reported."
      columns={[
        ["Time", (it) => (typeof it.at === "string" ? <Time at={it.at} /> : NONE)],
        ["Outcome", (it) => describeOutcome(it)[0]],
        ["Source", (it) => it.source ?? NONE],
        ["Value", (it) => describeOutcome(it)[1]],
      ]}
    />
  );
}

const windowsOf = ({ found }: Props): Fields =>
  Object.fromEntries(found.windows.map(({ name, value }) => [name, (value as unknown) === REDACTED ? null : value]));
const tryFlow = (found: Props["found"], rest: Partial<Api["FlowTrialRequest"]>): Promise<Api["FlowTrial"]> =>
  post("/v1/trials/flow", {
    flow: found.flow,
    input: found.input,
    unit: found.unit,
    as_of: found.as_of,
    windows: windowsOf({ found }),
    ...rest,
  });

/** A flow in shadow mode approves all, so trials and tests judge the outcome that it would give live. */
const liveOutcome = (decision: Pick<Props["found"], "outcome" | "shadow_outcome">): string =>
  decision.shadow_outcome ?? decision.outcome;

/** Reads what a person typed. The node names a text that does not fit its field. */
function typed(text: string, type = ""): unknown {
  if (["symbol", "string", "time", "decimal"].includes(type)) return text;
  try {
    return parse(text);
  } catch {
    return text;
  }
}

function Trial({ found }: Props): VNode {
  const [edits, setEdits] = useState<Record<string, string>>({});
  const [version, setVersion] = useState("served");
  const flow = useLoad(() => object<Flow>("flow", found.flow), []).value?.body;
  const recorded = windowsOf({ found });
  const edited = (values: Fields, names: string[]): [string, unknown][] =>
    names.map((name) => [
      name,
      edits[name] === undefined ? values[name] : edits[name] ? typed(edits[name], flow?.fields[name]?.type) : null,
    ]);
  const fields = [...new Set([...Object.keys(found.input), ...Object.keys(flow?.fields ?? {})])];
  const run = async (): Promise<Api["FlowTrial"]> => {
    const checked = version === "draft" ? await check(draft.value) : undefined;
    if (checked?.faults.length || checked?.conflicts.length)
      throw new Error("Your edits have faults or conflicts: see the page My edits.");
    const input = Object.fromEntries(edited(found.input, fields).filter(([, value]) => value != null));
    return tryFlow(found, {
      input,
      windows: Object.fromEntries(edited(recorded, Object.keys(recorded))),
      changes: checked?.changes,
    });
  };
  const unchanged = useLoad(() => tryFlow(found, {}), []).value?.explanation;
  const trial = useLoad(run, [edits, version], { delayMs: 200, keeps: true });
  const input =
    (values: Fields) =>
    (name: string): VNode => (
      <Input
        key={name}
        label={name}
        value={edits[name] ?? (values[name] == null ? "" : show(values[name]))}
        onChange={(text) => setEdits({ ...edits, [name]: text })}
      />
    );
  const only = (these: Api["RuleExplained"][], those: Api["RuleExplained"][]): string =>
    these
      .filter((it) => !those.some(({ id }) => id === it.id))
      .map((it) => phrase(it.id))
      .join(", ");
  const values: Fields = { ...found.input, ...Object.fromEntries(found.windows.map((it) => [it.name, it.value])) };
  const hidden = Object.keys(values).filter((name) => values[name] === REDACTED && edits[name] === undefined);
  return (
    <>
      {hidden.length > 0 && (
        <Note tone="warn">
          This trial lacks the values that are hidden from you: {hidden.join(", ")}. A rule that reads one, such as a
          list of blocked cards, may decide otherwise for the real request.
        </Note>
      )}
      <div class="stack" role="status">
        <Data of={trial}>
          {({ explanation: now, ignored_windows }) => (
            <Facts
              items={[
                [
                  "Outcome",
                  <>
                    <Badge word={liveOutcome(found)} /> → <Badge word={liveOutcome(now)} />
                    {now.shadow_outcome && <small> if the flow were live</small>}
                  </>,
                ],
                ["Score", `${found.points?.score ?? NONE} → ${now.points?.score ?? NONE}`],
                ["Rules that now hit", only(now.hits, found.hits)],
                ["Rules that no longer hit", only(found.hits, now.hits)],
                [
                  "Windows without a recorded value, taken as empty",
                  now.windows
                    .filter(({ name }) => !(name in recorded))
                    .map(({ name }) => name)
                    .join(", "),
                ],
                ["Windows that are not read", ignored_windows.filter((name) => recorded[name] != null).join(", ")],
              ]}
            />
          )}
        </Data>
      </div>
      {unchanged &&
        (liveOutcome(unchanged) !== liveOutcome(found) || unchanged.points?.score !== found.points?.score) && (
          <Note tone="warn">
            Even the unchanged input now gives {liveOutcome(unchanged)} at {unchanged.points?.score}. A later change, an
            experiment, a rollout, a kill switch or a hidden value can cause that.
          </Note>
        )}
      {draft.value.length > 0 && (
        <Select
          label="Decide with"
          value={version}
          onChange={setVersion}
          options={[
            ["served", "what is served now"],
            ["draft", "my edits"],
          ]}
        />
      )}
      <div class="columns narrow">{fields.map(input(found.input))}</div>
      <details>
        <summary>Windows keep their recorded values, also for another key</summary>
        <div class="stack">{Object.keys(recorded).map(input(recorded))}</div>
      </details>
      <small>
        Nothing is recorded or counted. The route is <code>POST /v1/trials/flow</code>.
      </small>
    </>
  );
}

export const WhatIf = ({ found }: Props): VNode => (
  <Opens title="What if…">
    {(close) => (
      <>
        <Trial found={found} />
        <div>
          <button onClick={close}>Close</button>
        </div>
      </>
    )}
  </Opens>
);

function TestForm({ found, close }: Props & { close: () => void }): VNode {
  const [description, setDescription] = useState("");
  const [outcome, setOutcome] = useState(liveOutcome(found));
  const add = async (): Promise<void> => {
    const [editor, flow] = await Promise.all([
      loadEditor(),
      object<{ fields: Record<string, { sensitive?: boolean; type: string }> }>("flow", found.flow),
    ]);
    // The catalogue keeps its history and no erasure reaches it, so personal values stay out.
    const isSensitive = (name: string): boolean => !!flow.body.fields[name]?.sensitive;
    const standIn = (name: string): [string, unknown][] =>
      ["symbol", "string"].includes(flow.body.fields[name]?.type ?? "") ? [[name, "x"]] : [];
    const input = Object.fromEntries(
      Object.entries(found.input).flatMap((entry) => (isSensitive(entry[0]) ? standIn(entry[0]) : [entry])),
    );
    const { ignored_windows } = await tryFlow(found, { input, unit: null });
    const isKept = ([name, value]: [string, unknown]): boolean =>
      !ignored_windows.includes(name) && (typeof value === "number" ? value !== 0 : /^-?[\d.]+$/.test(String(value)));
    const windows = Object.fromEntries(Object.entries(windowsOf({ found })).filter(isKept));
    const test = { description, input, as_of: found.as_of, windows, expect: { outcome } };
    await editText("flow", found.flow, (text) => editor.append(text, "tests", test));
    go(objectLink("flow", found.flow, { at: "end" }));
  };
  return (
    <Form verb="Add to my edits" onSubmit={add} close={close}>
      <Input label="What the test shows" value={description} onChange={setDescription} required autofocus />
      <Select label="Expected outcome" value={outcome} onChange={setOutcome} options={[...OUTCOMES]} />
      <small>
        The test gets this input and its windows of numbers. Sensitive fields become "x". From then on, a change that
        breaks the test is refused.
      </small>
    </Form>
  );
}

export const AddTest = ({ found }: Props): VNode => (
  <Opens title="Make it a test">{(close) => <TestForm found={found} close={close} />}</Opens>
);
