// A merchant's file: its status, hits, last known parties and links.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Api, get, post } from "../api";
import { NONE, show, words } from "../format";
import { useLoad } from "../load";
import { link } from "../router";
import { Form, Opens } from "../ui/action";
import { Badge, Card, Command, Data, Facts, Notes, Rows, Time } from "../ui/basics";
import { Entry, Party } from "../ui/parties";
import { Termination, TerminationVerb } from "./termination";

type File = Api["UnitFile"];
type Props = { file: File; reload: () => void };

/** A file has only the number of a case, and the address needs its queue. */
function CaseLink({ id }: { id: number }): VNode {
  const found = useLoad(() => get("/v1/cases/{key}", { key: id }), [id], { isFixed: true }).value;
  return found ? <a href={link(["cases", found.queue, id])}>Case {id}</a> : <>Case {id}</>;
}

function Carrier({ of }: { of: Api["FileHit"] }): VNode {
  if (of.case != null) return <CaseLink id={of.case} />;
  return <>{of.refused ? "The flow refused the request." : NONE}</>;
}

function Dismissal({ file, id, reload }: Props & { id: string }): VNode | null {
  const dismissal = file.notes.dismissals.find(({ hit, taken_back }) => hit.id === id && !taken_back);
  if (!dismissal) return null;

  const takeBack = (): Promise<void> =>
    post("/v1/screenings/{key}/take-back", { unit: file.unit, id }, { key: file.flow }).then(reload);
  return (
    <div class="row">
      <small>
        by {dismissal.dismissed.by}, <Time at={dismissal.dismissed.at} />
      </small>
      <Opens title="Take back">
        {(close) => (
          <Form verb="Take back" autofocus onSubmit={takeBack} close={close}>
            <p>The hit counts again in decisions.{file.monitored && " Monitoring opens a case for it."}</p>
          </Form>
        )}
      </Opens>
    </div>
  );
}

function Hits({ file, reload }: Props): VNode {
  const state = (found: Api["FileHit"]): VNode => (
    <>
      <Badge word={found.state === "open" ? "warning" : found.state} text={found.state} />{" "}
      {!found.current && <small>no longer matches</small>}
      <Dismissal file={file} id={found.hit.id} reload={reload} />
    </>
  );
  return (
    <Rows
      name="Hits"
      rows={file.hits}
      empty={file.missing.length ? "What could be read has no hit." : "No hit is on file."}
      columns={[
        ["Party", (found) => <Party name={found.name} />],
        ["Entry", (found) => <Entry {...found} />],
        ["Score", (found) => found.comparison?.score.toFixed(2) ?? NONE],
        ["State", state],
        ["Case", (found) => <Carrier of={found} />],
      ]}
    />
  );
}

function KnownValues({ title, values }: { title: string; values: Api["KnownValue"][] }): VNode {
  const rows = values.flatMap((known) => [known.value].flat().map((value) => ({ ...known, value })));
  const shown = ({ value }: Api["KnownValue"]): VNode =>
    value instanceof Object && "name" in value ? (
      <Party name={show(value.name)} details={value} />
    ) : (
      <bdi>{show(value)}</bdi>
    );
  const origin = ({ decision_id, at }: Api["KnownValue"]): VNode => (
    <a href={link(["decisions", decision_id])}>
      <Time at={at} />
    </a>
  );
  return (
    <Card title={title}>
      <Rows
        name={title}
        rows={rows}
        columns={[
          ["Field", (known) => words(known.field)],
          ["Value", shown],
          ["From the decision of", origin],
        ]}
      />
    </Card>
  );
}

function CaseLinks({ ids }: { ids: number[] }): VNode {
  return (
    <div class="row">
      {ids.length
        ? ids.map((id) => (
            <span key={id}>
              <CaseLink id={id} />
            </span>
          ))
        : "none"}
    </div>
  );
}

function Status({ file, reload }: Props): VNode {
  const { termination } = file;
  const linked = termination?.linked;
  const searching =
    termination && !termination.reinstated ? (
      <>
        The search is running. <button onClick={reload}>Refresh</button>
      </>
    ) : null;
  return (
    <>
      <Facts
        items={[
          ["Status", <Badge word={file.status} />],
          ["Monitored", file.monitored ? "yes" : "no"],
          ["Cases", <CaseLinks ids={file.cases} />],
          ["Termination", termination && <Termination of={termination} />],
          ["Cases of linked merchants", linked ? <CaseLinks ids={linked.cases} /> : searching],
        ]}
      />
      {linked && !linked.is_complete && <Notes tone="warn" notes={["Partial: more merchants may be linked."]} />}
    </>
  );
}

export function MerchantFile({ flow, unit }: { flow: string; unit: string }): VNode {
  const [last, setLast] = useState<{ warnings?: string[] }>({});
  const reload = (): void => setLast({ ...last });
  // The audit records every read of a file, so no timer repeats it.
  const loaded = useLoad(() => post("/v1/screenings/{key}/file", { unit }, { key: flow }), [flow, unit, last], {
    isFixed: true,
    keeps: true,
  });

  return (
    <Data of={loaded}>
      {(file) => (
        <>
          <Notes tone="warn" notes={[...(last.warnings ?? []), ...file.missing.map((what) => `Missing: ${what}`)]} />
          <Card title={`File in ${words(flow)}`} side={<TerminationVerb file={file} onDone={setLast} />}>
            <Status file={file} reload={reload} />
            <Hits file={file} reload={reload} />
            <Command words={["screening", "file", flow, unit]} />
          </Card>
          <div class="columns">
            <KnownValues title="Last known parties" values={file.parties} />
            <KnownValues title="Last known links" values={file.links} />
          </div>
        </>
      )}
    </Data>
  );
}
