// The form that begins a rule. The editor then shows it in its file.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { object } from "../api";
import { editText } from "../draft";
import { loadEditor } from "../editor/load";
import { useLoad } from "../load";
import type { Flow } from "../objects";
import { go, objectLink } from "../router";
import { Form, Opens } from "../ui/action";
import { Area, Data, Empty, Input, Select } from "../ui/basics";
import { OUTCOMES } from "../ui/charts";

function RuleForm({ flow, sets, close }: { flow: Flow; sets: string[]; close: () => void }): VNode {
  const [rule, setRule] = useState({
    set: sets.at(-1) ?? "",
    id: "",
    description: "",
    when: "",
    points: "200",
    outcome: "review",
  });
  const bind = (key: keyof typeof rule): { value: string; onChange: (value: string) => void } => ({
    value: rule[key],
    onChange: (value) => setRule((last) => ({ ...last, [key]: value })),
  });
  const add = async (): Promise<void> => {
    const { set, id, description, when, points, outcome } = rule;
    const then = { points: Number(points) || undefined, outcome: outcome || undefined };
    const editor = await loadEditor();
    await editText("rule_set", set, (text) =>
      editor.append(text, "rules", {
        id,
        description: description || undefined,
        category: "fraud",
        severity: "medium",
        when: when.trim(),
        then,
      }),
    );
    go(objectLink("rule_set", set, { rule: id }));
  };
  return (
    <Form verb="Add to the draft" onSubmit={add} close={close}>
      <Input
        label="Name"
        {...bind("id")}
        required
        autofocus
        pattern="[a-z0-9][a-z0-9._\-]{0,63}"
        placeholder="lower_case_letters"
      />
      <Input label="Description, which is also the reason that a customer may read" {...bind("description")} />
      <Area label="Condition" {...bind("when")} rows={3} />
      <small>
        For example <code>amount &gt; 500 &amp;&amp; window_count("1h", {flow.unit ?? "KEY"}) &gt;= 3</code>, or{" "}
        <code>window_distinct("24h", {flow.unit ?? "KEY"}, FIELD) &gt;= 3</code>. A new window is filled from the
        records. Fields: {Object.keys(flow.fields).join(", ")}.
      </small>
      <div class="row fields">
        <Input label="Points" type="number" {...bind("points")} />
        <Select label="Outcome, at least" {...bind("outcome")} options={[["", "by the score"], ...OUTCOMES.slice(1)]} />
        <Select label="Rule set" {...bind("set")} options={sets} />
      </div>
    </Form>
  );
}

function Loader({ flow, close }: { flow: string; close: () => void }): VNode {
  const loaded = useLoad(() => object<Flow>("flow", flow), [flow]);
  return (
    <Data of={loaded}>
      {({ body }) =>
        body.rules?.length ? (
          <RuleForm flow={body} sets={body.rules} close={close} />
        ) : (
          <Empty>The flow has no rule set yet. Create one, and name it under "rules" in the flow.</Empty>
        )
      }
    </Data>
  );
}

export const NewRule = ({ flow }: { flow: string }): VNode => (
  <Opens title="Write a rule" look="primary">
    {(close) => <Loader flow={flow} close={close} />}
  </Opens>
);
