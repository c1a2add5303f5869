// One merchant, account, card or device: its file, totals, frauds, cases and links.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Api, get } from "../api";
import { casesOf } from "../cases";
import { count, groupBy, show } from "../format";
import { useLoad } from "../load";
import { currencyField, moneyOf } from "../money";
import { flowOf, flowsWithFiles, indexedFields } from "../objects";
import { go, link, route } from "../router";
import { type Found, type Search, searchAll } from "../search";
import { Form } from "../ui/action";
import { Card, Data, Facts, Fold, Gaps, Heading, Input, Note, Notes, Rows, Stats, Time } from "../ui/basics";
import { DecisionRows, LabelBadge, named, type Named, unitOf, ValueLink, valueOf, whoOf } from "../ui/values";
import { capital, describeFact, noun, REDACTED } from "../wording";
import { Block } from "./block";
import { Graph, SharedValues } from "./links";
import { MerchantFile } from "./merchant";
import { CaseRows } from "./queues";
import { NewRule } from "./rule";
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

const SAMPLE = 300;
const SHOWN = 20;
const isFraud = (it: Found): boolean => it.label === "positive";

function Sharers({ value, decisions }: { value: Named; decisions: Found[] }): VNode {
  const units = groupBy(decisions, (it) => unitOf(it)?.key ?? "").flatMap(([, all]) => {
    const unit = all[0] && unitOf(all[0]);
    return unit ? [{ ...unit, all, isFraud: all.some(isFraud) }] : [];
  });
  units.sort((left, right) => Number(right.isFraud) - Number(left.isFraud) || left.all.length - right.all.length);
  return (
    <Card
      title={`Who has used this ${noun(value.field)}`}
      side={
        units.length > SHOWN && (
          <small>
            {SHOWN} of {units.length}
          </small>
        )
      }
    >
      <Graph links={[{ value, units, hasMore: false }]} />
      <Rows
        name="Units"
        rows={units.slice(0, SHOWN)}
        columns={[
          [
            "Who",
            (it) => (
              <>
                <ValueLink to={it} /> {it.isFraud && <LabelBadge label="positive" />}
              </>
            ),
          ],
          ["Decisions", (it) => it.all.length, "number"],
          ["Frauds", (it) => it.all.filter(isFraud).length, "number"],
        ]}
      />
    </Card>
  );
}

function OfUnit({ name }: { name: string }): VNode {
  const view = useLoad(() => get("/v1/units/{key}", { key: name, limit: 50, linked: true }), [name], { isFixed: true });
  const describe = ({ window, value, flow, key, partial }: Api["UnitWindow"]): [string, string] => [
    key.value === REDACTED ? `${noun(key.field)} ${key.hash.slice(0, 4)}` : show(key.value),
    describeFact({ name: window, value }, flowOf(flow)) + (partial ? " (partial)" : ""),
  ];
  return (
    <Data of={view}>
      {(unit) => (
        <div class="stack">
          {unit.hold?.active && (
            <Note>
              Its records are held until <Time at={unit.hold.until} />: {unit.hold.reason}
            </Note>
          )}
          <SharedValues unit={unit} />
          <Fold title="Later outcomes">
            <Reported outcomes={unit.outcomes} />
          </Fold>
          <Fold title="Activity now">
            <Facts items={unit.windows.map(describe)} />
          </Fold>
          <Notes tone="plain" notes={unit.notes.map((note) => note.replace(/: pages with.*/, "."))} />
        </div>
      )}
    </Data>
  );
}

function Cases({ decisions }: { decisions: Found[] }): VNode {
  const loaded = useLoad(() => casesOf(decisions.map((it) => it.decision_id)), [decisions], { isFixed: true });
  return (
    <Card title="Cases">
      <Data of={loaded}>{(cases) => <CaseRows name="Cases" cases={cases} empty="It has no case." />}</Data>
    </Card>
  );
}

function Totals({ filter }: { filter: Search }): VNode {
  const counts = useLoad(() => get("/v1/decision-counts", { ...filter, scope: "cluster", interval: "30d" }), [], {
    isFixed: true,
  });
  return (
    <Data of={counts}>
      {({ total, fates }) => (
        <Stats
          items={[
            ["Decisions", count(total.count), moneyOf(fates?.decided.all)],
            ["Stopped", count(fates?.stopped.all.count), moneyOf(fates?.stopped.all)],
            ["Frauds", count(fates?.decided.fraud.count), moneyOf(fates?.decided.fraud)],
            ["Frauds that went through", count(fates?.lost.count), moneyOf(fates?.lost)],
          ]}
        />
      )}
    </Data>
  );
}

/** The page of a unit, or with `field` that of a value such as a card. */
export function UnitPage({ name, field }: { name: string; field?: string }): VNode {
  const filter = { [field ? `field.${field}` : "unit"]: name };
  const loaded = useLoad(() => searchAll(filter, SAMPLE), [name, field], { isFixed: true });
  const newest = loaded.value?.decisions[0];
  const flow = flowOf(newest?.flow);
  const own =
    (newest && (field ? valueOf(newest, field) : unitOf(newest))) ?? (named(field ?? "unit", name, name) as Named);
  const others = [flow?.unit ?? "", ...indexedFields(flow)].filter(
    (it) => it && it !== own.field && it !== currencyField(flow),
  );

  const ownFlows = [route.value.query.flow, ...(loaded.value?.decisions ?? []).map((decision) => decision.flow)];
  const files = field ? [] : flowsWithFiles().filter((flow) => ownFlows.includes(flow));
  const title = (files.length > 0 && newest && whoOf(newest)?.title) || own.title;

  return (
    <>
      <Heading title={title} about={title === own.title ? capital(noun(own.field)) : own.title}>
        {flow && <Block flow={flow.flow} valueIn={(it) => (it === own.field ? own : undefined)} />}
        {flow && <NewRule flow={flow.flow} />}
      </Heading>
      {files.map((flow) => (
        <MerchantFile key={flow} flow={flow} unit={name} />
      ))}
      <Data of={loaded}>
        {(sample) => (
          <>
            <Gaps of={sample} />
            <Totals filter={filter} />
            {sample.next && <small>Links and cases are those of the newest {SAMPLE} decisions.</small>}
            <div class="columns">
              {field ? <Sharers value={own} decisions={sample.decisions} /> : <OfUnit name={name} />}
              <Cases decisions={sample.decisions} />
            </div>
            <Card
              title="Newest decisions"
              side={<a href={link(["decisions"], { ...filter, period: "90d" })}>Search all</a>}
            >
              <DecisionRows
                name="Timeline"
                decisions={sample.decisions.slice(0, SHOWN)}
                fields={[...new Set(others)].slice(0, 3)}
                empty="No decision has this value."
              />
            </Card>
            {own.key !== own.title && (
              <Fold title="Its alias, which any colleague can search for">
                <pre>{own.key}</pre>
              </Fold>
            )}
          </>
        )}
      </Data>
    </>
  );
}
