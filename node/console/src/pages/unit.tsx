// One card or customer: its decisions, windows and outcomes, and the units that share a value with it.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Api, get, mayDraft } from "../api";
import { command, NONE, show } from "../format";
import { useLoad } from "../load";
import { flows, moneyField } from "../objects";
import { go, here, link, route } from "../router";
import { Form } from "../ui/action";
import { Badge, Card, Data, Facts, Gaps, Heading, Input, Note, Notes, Rows, Time } from "../ui/basics";
import { LabelBadge, UnitLink } from "./decisions";
import { NewRule } from "./new-rule";
import { Reported } from "./what-if";

export function UnitsPage(): VNode {
  const [unit, setUnit] = useState("");
  return (
    <>
      <Heading title="Units" about="A unit is whom a decision is about: a card, an account or a customer." />
      <Card>
        <Form verb="Open" onSubmit={() => go(link(["units", unit.trim()]))}>
          <Input label="Unit" value={unit} onChange={setUnit} required />
        </Form>
      </Card>
    </>
  );
}

export function SharedValues({ unit }: { unit: Api["UnitView"] }): VNode {
  return (
    <Card title="Units that share a value">
      <Rows
        name="Shared values"
        rows={unit.linked.filter((it) => it.units.length)}
        empty="No other unit has one of its indexed values."
        columns={[
          [
            "Value",
            (it) => (
              <>
                <small>{it.field}</small>
                <br />
                {show(it.value ?? it.hash)}
              </>
            ),
          ],
          [
            "Units",
            (it) => (
              <div class="row">
                {it.units.slice(0, 6).map((other) =>
                  other.unit ? (
                    <UnitLink key={other.unit_hash} unit={other.unit} />
                  ) : (
                    <a key={other.unit_hash} href={link(["decisions", other.decision_id])}>
                      {other.unit_hash.slice(0, 8)}
                    </a>
                  ),
                )}
                {(it.more || it.units.length > 6) && "and more"}
              </div>
            ),
          ],
        ]}
      />
    </Card>
  );
}

export function UnitPage({ name }: { name: string }): VNode {
  const { cursor } = route.value.query;
  const options = { everyMs: 15_000, isFixed: true };
  const view = useLoad(() => get("/v1/units/{key}", { key: name, cursor, limit: 50 }), [name, cursor], options);
  const labelled = useLoad(
    () => get("/v1/decisions", { unit: name, cursor, limit: 50, scope: "cluster", input: true }),
    [name, cursor],
    options,
  ).value;
  const all = useLoad(flows, []).value;
  const flow = all?.find((it) => it.name === view.value?.decisions[0]?.flow);
  const indexed = Object.entries(flow?.body.fields ?? {})
    .filter(([, field]) => field.indexed)
    .map(([field]) => field);
  const shown = [moneyField(flow?.body), ...indexed.slice(0, 3)];
  return (
    <>
      <Heading title={name} about="Unit">
        {flow && mayDraft() && <NewRule flow={flow.name} />}
      </Heading>
      <Data of={view}>
        {(unit) => (
          <>
            <Gaps of={unit} />
            <Notes
              notes={[...unit.notes, ...unit.unreadable.map((it) => `${it.decision_id}: ${it.detail}`)]}
              tone="warn"
            />
            {unit.hold?.active && (
              <Note>
                Its records are held until <Time at={unit.hold.until} />: {unit.hold.reason}
              </Note>
            )}
            <Card title="Timeline" side={unit.next && <a href={here({ cursor: unit.next })}>Older</a>}>
              <Rows
                name="Timeline"
                rows={unit.decisions}
                empty="No decision is about this unit."
                columns={[
                  [
                    "Time",
                    (it) => (
                      <a href={link(["decisions", it.decision_id])}>
                        <Time at={it.at} />
                      </a>
                    ),
                  ],
                  ["Outcome", (it) => <Badge word={it.outcome} />],
                  [
                    "Label",
                    (it) => (
                      <LabelBadge
                        label={labelled?.decisions.find((other) => other.decision_id === it.decision_id)?.label}
                      />
                    ),
                  ],
                  ...shown.map((field): [string, (it: Api["UnitDecision"]) => string] => [
                    field,
                    (it) => show(it.input[field] ?? NONE),
                  ]),
                  ["Reasons", (it) => <small>{it.reasons.slice(0, 3).join(", ")}</small>],
                ]}
              />
              <pre>{command("verdict", "decisions", "--unit", name)}</pre>
            </Card>
            <div class="columns">
              <div class="stack">
                <SharedValues unit={unit} />
                <Card title="Later outcomes">
                  <Reported outcomes={unit.outcomes} />
                </Card>
              </div>
              <Card title="Windows now">
                <Facts
                  items={unit.windows.map((it) => [
                    `${it.window} of ${show(it.key.value ?? it.key.hash)}`,
                    <>
                      {show(it.value)} {it.partial && <Badge word="warning" text="partial" />}
                    </>,
                  ])}
                />
              </Card>
            </div>
          </>
        )}
      </Data>
    </>
  );
}
