// The reports of monitoring, which lead to the files of merchants.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Api, get } from "../api";
import { count, moment, plural } from "../format";
import { useLoad } from "../load";
import { flowOf, flowsWithFiles } from "../objects";
import { fileLink, go, here, link, route } from "../router";
import { Form } from "../ui/action";
import { Badge, Card, Command, Data, Empty, Facts, Heading, Input, Notes, Rows, Select } from "../ui/basics";
import { Entry } from "../ui/parties";
import { named } from "../ui/values";

const HITS_STEP = 50;

function Merchant({ flow, hit }: { flow: string; hit: Api["UnitHit"] }): VNode {
  const unit = named(flowOf(flow)?.unit ?? "unit", hit.unit, hit.unit_alias);
  if (!unit) return <a href={link(["decisions", hit.decision_id])}>See its decision</a>;

  return <a href={fileLink(flow, unit.key)}>{unit.title}</a>;
}

function Report({ flow, report }: { flow: string; report: Api["Screening"] }): VNode {
  const [shown, setShown] = useState(HITS_STEP);
  const lists = report.lists.map(
    ({ name, published, revision }) => `${name} of ${published ?? `revision ${revision}`}`,
  );
  const unlisted = report.new_hits - report.hits.length;

  return (
    <Card
      title={`Screening ${report.number}, ${moment(report.started_at)}`}
      side={report.finished_at ? <Badge word="completed" /> : <Badge word="warning" text="unfinished" />}
    >
      <Notes tone="warn" notes={report.problems} />
      <Facts
        items={[
          ["Lists", lists.join(", ")],
          ["Merchants", count(report.units)],
          ["Without a comparable name", report.unclear || null],
          ["Periodic reviews", report.reviewed || null],
          ["New hits", count(report.new_hits)],
        ]}
      />
      {report.hits.length > 0 && (
        <Rows
          name={`New hits of screening ${report.number}`}
          rows={report.hits.slice(0, shown)}
          columns={[
            ["Merchant", (hit) => <Merchant flow={flow} hit={hit} />],
            ["Field", (hit) => hit.field],
            ["Entry", (hit) => <Entry hit={hit} />],
          ]}
        />
      )}
      {report.hits.length > shown && <button onClick={() => setShown(2 * shown)}>Show more hits</button>}
      {unlisted > 0 && <small>Not listed, after an erasure or for lack of room: {plural(unlisted, "hit")}.</small>}
    </Card>
  );
}

function Reports({ flow }: { flow: string }): VNode {
  const before = Number(route.value.query.before) || null;
  const loaded = useLoad(() => get("/v1/screenings/{key}", { key: flow, before }), [flow, before], { isFixed: true });
  const oldest = loaded.value?.screenings.at(-1)?.number ?? 0;

  return (
    <Data of={loaded}>
      {({ screenings }) => (
        <>
          {!screenings.length && (
            <Empty>No screening is here. The flow may be in shadow mode, or say "rescreen: false".</Empty>
          )}
          {screenings.map((report) => (
            <Report key={report.number} flow={flow} report={report} />
          ))}
          {oldest > 1 && <a href={here({ before: oldest })}>Older screenings</a>}
          <Command words={["screening", "report", flow]} />
        </>
      )}
    </Data>
  );
}

export function MerchantsPage(): VNode {
  const [unit, setUnit] = useState("");
  const flows = flowsWithFiles();
  const flow = route.value.query.flow ?? flows[0];
  if (!flow)
    return (
      <Heading title="Merchants" about="This page needs the role reviewer, and a flow with parties or monitoring." />
    );

  return (
    <>
      <Heading
        title="Merchants"
        about="Each merchant has a file. Monitoring screens its parties again when a list changes."
      >
        <Select label="Flow" value={flow} options={flows} onChange={(flow) => go(here({ flow, before: null }))} />
      </Heading>
      <Card>
        <Form verb="Open the file" onSubmit={() => go(fileLink(flow, unit.trim()))}>
          <Input
            label={`Merchant, by the field ${flowOf(flow)?.unit ?? "unit"}`}
            value={unit}
            onChange={setUnit}
            required
          />
        </Form>
      </Card>
      <Reports flow={flow} />
    </>
  );
}
