// One case, with all that its reviewer needs on one page.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Api, type Failure, get, object, post, session } from "../api";
import type { Case } from "../cases";
import { count, NONE, show, words } from "../format";
import { useLoad } from "../load";
import { type Flow, moneyField } from "../objects";
import { link } from "../router";
import { Badge, Card, Data, Facts, Failed, Heading, Note, Notes, Rows, Time } from "../ui/basics";
import { Comments } from "../ui/comments";
import { CaseVerbs } from "./case-verbs";
import { Explanation } from "./decision";
import { CaseRows, CaseState, Notice } from "./queues";
import { SharedValues } from "./unit";
import { Reported } from "./what-if";

function Title({ id, found }: { id: string; found?: Case }): VNode {
  const about = found && (
    <>
      <CaseState of={found} /> · <a href={link(["cases", found.queue])}>{found.queue}</a> · expected loss{" "}
      {count(found.expected_loss)} · due <Time at={found.due_at} />
    </>
  );
  return <Heading title={`Case ${id}`} about={about} />;
}

function Summary({ found }: { found: Case }): VNode {
  return (
    <Card title="Case">
      <Facts
        items={[
          [
            "opened",
            <>
              <Time at={found.opened_at} /> by {found.opened_by ?? `the flow ${found.flow}`}
            </>,
          ],
          ["escalated by", found.escalated_by],
          [
            "decisions",
            <div class="row">
              {found.decisions.map((id) => (
                <a key={id} href={link(["decisions", id])}>
                  <code>{id}</code>
                </a>
              ))}
            </div>,
          ],
        ]}
      />
      {found.reviews.length > 0 && (
        <Rows
          name="Reviews"
          rows={found.reviews}
          columns={[
            ["Reviewer", (it) => it.lease.reviewer],
            [
              "Reason",
              (it) => (
                <>
                  <Badge word={it.label} text={words(it.reason)} />{" "}
                  {it.list && (
                    <small>
                      in {it.list.name} for {it.list.for}
                    </small>
                  )}
                </>
              ),
            ],
            ["Time", (it) => <Time at={it.at} />],
          ]}
        />
      )}
    </Card>
  );
}

function History({ found, unit }: { found: Case; unit: Api["UnitView"] }): VNode {
  const money = moneyField(
    useLoad(() => object<Flow>("flow", found.flow), [found.flow], { isFixed: true }).value?.body,
  );
  return (
    <Card title="History of the unit" side={unit.next && <small>The newest {unit.decisions.length}</small>}>
      <Rows
        name="History of the unit"
        rows={unit.decisions}
        columns={[
          [
            "Time",
            (it) => (
              <a href={link(["decisions", it.decision_id])}>
                <Time at={it.at} />
              </a>
            ),
          ],
          [
            "Outcome",
            (it) => (
              <>
                <Badge word={it.outcome} /> {found.decisions.includes(it.decision_id) && <small>this case</small>}
              </>
            ),
          ],
          ["Amount", (it) => show(it.input[money] ?? NONE), "number"],
          ["Reasons", (it) => <small>{it.reasons.slice(0, 2).join(", ")}</small>],
        ]}
      />
      {unit.outcomes.length > 0 && (
        <>
          <h3>Outcomes of the unit</h3>
          <Reported name="Outcomes of the unit" outcomes={unit.outcomes} />
        </>
      )}
    </Card>
  );
}

function Evidence({
  context: { case: found, decision, history, notes, similar },
  reload,
}: {
  context: Api["CaseContext"];
  reload: () => void;
}): VNode {
  const addNote = (text: string): Promise<void> =>
    post("/v1/cases/{key}/notes", { text }, { key: found.id }).then(reload);
  const past = (
    <>
      {history && <History found={found} unit={history} />}
      {history?.linked.some((it) => it.units.length) && <SharedValues unit={history} />}
      <Card title="Similar cases">
        <CaseRows name="Similar cases" cases={similar} isResolved empty="No resolved case is similar." />
      </Card>
      <Summary found={found} />
    </>
  );
  const own = <Comments noun="note" written={notes} onAdd={addNote} shortcut="W" />;
  if (decision) return <Explanation found={decision} left={past} right={own} />;
  return (
    <div class="columns">
      <div class="stack">{past}</div>
      {own}
    </div>
  );
}

function Review({ id }: { id: string }): VNode {
  const [last, setLast] = useState<{ failure?: Failure }>({});
  // The audit records every read of a context, so no timer repeats it.
  const loaded = useLoad(() => get("/v1/cases/{key}/context", { key: Number(id) }), [id, last], {
    isFixed: true,
    keeps: true,
  });
  const reload = (failure?: Failure): void => setLast({ failure });
  return (
    <>
      <Title id={id} found={loaded.value?.case} />
      <Data of={loaded}>
        {(context) => (
          <>
            <CaseVerbs context={context} reload={reload} />
            <Notice />
            <Failed failure={last.failure} />
            <Notes tone="warn" notes={context.missing.map((what) => `Missing: ${what}`)} />
            <Evidence context={context} reload={() => reload()} />
          </>
        )}
      </Data>
    </>
  );
}

function Outline({ id }: { id: string }): VNode {
  const loaded = useLoad(() => get("/v1/cases/{key}", { key: Number(id) }), [id], { everyMs: 5_000 });
  return (
    <>
      <Title id={id} found={loaded.value} />
      <Note tone="plain">Only a reviewer sees the notes and the sensitive fields, and can take the case.</Note>
      <Data of={loaded}>{(found) => <Summary found={found} />}</Data>
    </>
  );
}

export const CasePage = ({ id }: { id: string }): VNode =>
  session.value?.reviews ? <Review id={id} /> : <Outline id={id} />;
