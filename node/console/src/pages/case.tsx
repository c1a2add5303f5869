// One case, with all that its reviewer needs on one page.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Api, type Failure, get, post, session } from "../api";
import type { Case } from "../cases";
import { count, plural, words } from "../format";
import { useLoad } from "../load";
import { amountOf, currencyField } from "../money";
import { flowOf, flowsWithFiles, moneyField } from "../objects";
import { fileLink, link } from "../router";
import { Badge, Card, Data, Facts, Failed, Fold, Heading, Note, Notes, Rows, Time } from "../ui/basics";
import { Comments } from "../ui/comments";
import { InputFacts, Reasons, unitOf, valueOf } from "../ui/values";
import { capital, describeFact } from "../wording";
import { Classification } from "./accuracy";
import { CaseVerbs } from "./case-verbs";
import { BlockOf, type Explained, Explanation, headline, Sentences, Why } from "./decision";
import { SharedValues } from "./links";
import { CaseRows, CaseState, Notice } from "./queues";
import { Reported } from "./what-if";

function Title({ id, found, decision }: { id: string; found?: Case; decision?: Explained | null }): VNode {
  const about = found && (
    <>
      <CaseState of={found} /> · <a href={link(["cases", found.queue])}>{found.queue}</a>{" "}
      {found.decisions.length > 1 && ` · the newest of ${found.decisions.length} decisions`} · due{" "}
      <Time at={found.due_at} />
    </>
  );
  const merchant = decision && flowsWithFiles().includes(decision.flow) && unitOf(decision);
  return (
    <>
      <Heading title={`Case ${id}${decision ? `: ${headline(decision)}` : ""}`} about={about}>
        {merchant && (
          <a class="button" href={fileLink(decision.flow, merchant.key)}>
            Merchant's file
          </a>
        )}
        {decision && <BlockOf found={decision} />}
      </Heading>
      {found?.cause && <Note tone="warn">{capital(found.cause)}</Note>}
    </>
  );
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
          ["expected loss", count(found.expected_loss)],
          ["escalated by", found.escalated_by],
          [
            "decisions",
            <div class="row">
              {found.decisions.map((id, at) => (
                <a key={id} href={link(["decisions", id])}>
                  Decision {at + 1}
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

function History({ found, decisions, title }: { found: Case; decisions: Api["UnitDecision"][]; title: string }): VNode {
  return (
    <Card title={title}>
      <Rows
        name={title}
        rows={decisions}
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
          ["Amount", (it) => amountOf(flowOf(it.flow), it.input), "number"],
          ["Why", (it) => <Reasons {...it} />],
        ]}
      />
    </Card>
  );
}

const SHOWN = 5;
const FIELDS_SHOWN = 9;

/** What settles most cases: the reasons, and the facts that the rules with a hit have read. */
function Brief({ decision }: { decision: Explained }): VNode {
  const flow = flowOf(decision.flow);
  const read = decision.hits.flatMap((rule) => rule.reads.map((it) => it.name));
  const all = Object.keys(decision.input).filter((name) => name !== moneyField(flow) && name !== currencyField(flow));
  const rank = (name: string): number =>
    valueOf(decision, name) || flow?.fields[name]?.sensitive ? 0 : read.includes(name) ? 1 : 2;
  const windows = decision.windows
    .filter((it) => it.value != null)
    .sort((left, right) => rank(left.name) - rank(right.name));
  return (
    <div class="columns thirds">
      <Why found={decision} />
      <Card title="Who and what">
        <InputFacts of={decision} fields={all.sort((left, right) => rank(left) - rank(right)).slice(0, FIELDS_SHOWN)} />
      </Card>
      {windows.length > 0 && (
        <Card title="Before this request">
          <Sentences texts={windows.slice(0, SHOWN + 1).map((it) => describeFact(it, flow))} />
        </Card>
      )}
    </div>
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
  const reported = history?.outcomes ?? decision?.observed ?? [];
  const older = history?.decisions.slice(SHOWN) ?? [];
  return (
    <>
      {decision && <Brief decision={decision} />}
      <div class="columns">
        <div class="stack">
          {/* The model's answer would steer the reviewer of a sample. */}
          {decision && !found.sampled && <Classification found={decision} />}
          {history && <History found={found} decisions={history.decisions.slice(0, SHOWN)} title="Newest decisions" />}
          {reported.length > 0 && (
            <Card title="Reported so far">
              <Reported name="Outcomes of the unit" outcomes={reported} />
            </Card>
          )}
        </div>
        <div class="stack">
          <Comments noun="note" written={notes} onAdd={addNote} shortcut="W" subject={`case ${found.id}`} />
          {history && <SharedValues unit={history} isBrief />}
        </div>
      </div>
      <div>
        {older.length > 0 && (
          <Fold title="Older decisions">
            <History found={found} decisions={older} title={plural(older.length, "older decision")} />
          </Fold>
        )}
        {decision && (
          <Fold title="Score, rules and all fields">
            <Explanation found={decision} />
          </Fold>
        )}
        <Fold title={plural(similar.length, "similar case")}>
          <CaseRows name="Similar cases" cases={similar} isResolved empty="No resolved case is similar." />
        </Fold>
        <Fold title={`This case, with ${plural(found.reviews.length, "review")}`}>
          <Summary found={found} />
        </Fold>
      </div>
    </>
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
      <Title id={id} found={loaded.value?.case} decision={loaded.value?.decision} />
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
  const key = loaded.value?.decisions.at(-1);
  const decision = useLoad(async () => (key ? get("/v1/decisions/{key}", { key }) : null), [key], { isFixed: true });
  return (
    <>
      <Title id={id} found={loaded.value} decision={decision.value} />
      <Data of={decision}>{(found) => found && <Brief decision={found} />}</Data>
      <Note tone="plain">Only a reviewer sees the notes, and can take the case.</Note>
      <Data of={loaded}>{(found) => <Summary found={found} />}</Data>
    </>
  );
}

export const CasePage = ({ id }: { id: string }): VNode =>
  session.value?.reviews ? <Review id={id} /> : <Outline id={id} />;
