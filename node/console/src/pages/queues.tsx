// Queues: their backlogs, their cases, and the work of their reviewers.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Api, get, may, mayDraft, objects, post, session } from "../api";
import { type Case, caseLink, isMine, notice, takeNext } from "../cases";
import { count, duration, NONE, percent, periodOf, since, words } from "../format";
import { useLoad } from "../load";
import { amountOf } from "../money";
import { flowOf, type Key } from "../objects";
import { here, link, objectLink, route } from "../router";
import type { Found } from "../search";
import { Form, Opens } from "../ui/action";
import {
  Badge,
  Card,
  type Column,
  Data,
  Gaps,
  Heading,
  Input,
  Note,
  PeriodSelect,
  Rows,
  Stats,
  Tabs,
  Time,
} from "../ui/basics";
import { Shortcut } from "../ui/shortcut";
import { Reasons, ValueLink, whoOf } from "../ui/values";
import { lastResult } from "../undo";
import { KeptAccuracy } from "./accuracy";

const LISTED = 25;
const REFRESH = { everyMs: 5_000 };

export const Notice = (): VNode => (
  <div role="status" class="notice">
    {notice.value && <Note>{notice.value.text}</Note>}
  </div>
);

export function NextCase({ queue, shortcut }: { queue: string; shortcut?: string }): VNode | null {
  const [isBusy, setBusy] = useState(false);
  const take = (): void => {
    setBusy(true);
    void takeNext(queue).then(() => setBusy(false));
  };
  if (!session.value?.reviews) return null;
  return (
    <button class="primary" disabled={isBusy} aria-keyshortcuts={shortcut} onClick={take}>
      Take the next case{shortcut && <Shortcut name={shortcut} />}
    </button>
  );
}

export function CaseState({ of }: { of: Case }): VNode {
  const isPast = (at: string): boolean => Date.parse(at) < Date.now();
  const resolution = of.state === "resolved" && of.reviews.at(-1);
  if (resolution)
    return (
      <>
        <Badge word={resolution.label} text={words(resolution.reason)} /> by {resolution.lease.reviewer}
      </>
    );
  return (
    <>
      <Badge word={of.state} /> {isPast(of.due_at) && <Badge word="overdue" />}{" "}
      {of.sampled && <Badge word="scheduled" text="random sample" />}{" "}
      {of.escalated_by && <Badge word="warning" text="escalated" />}{" "}
      {of.lease && !isPast(of.lease.until) && `held by ${isMine(of) ? "you" : of.lease.reviewer}`}{" "}
      {of.assignee && `assigned to ${of.assignee === session.value?.name ? "you" : of.assignee}`}
    </>
  );
}

function AssignForm({ found, onDone, close }: { found: Case; onDone: () => void; close: () => void }): VNode {
  const [to, setTo] = useState(found.assignee ?? "");
  const keys = useLoad(() => objects<Key>("key"), [], { isFixed: true }).value;
  const reviewers = keys
    ?.filter(({ body }) => !body.group && (body.cases || ["reviewer", "operator"].includes(body.role)))
    .map((it) => it.body.person ?? it.name);
  return (
    <Form
      verb="Assign"
      close={close}
      onSubmit={() => post("/v1/cases/{key}:assign", { to: to.trim() || null }, { key: found.id }).then(onDone)}
    >
      <Input
        label="Reviewer, or empty for anybody"
        value={to}
        onChange={setTo}
        list="reviewers"
        autofocus
        maxLength={64}
      />
      <datalist id="reviewers">
        {[...new Set(reviewers)].map((name) => (
          <option key={name} value={name} />
        ))}
      </datalist>
      {to && reviewers && !reviewers.some((name) => name.toLowerCase().startsWith(to.trim().toLowerCase())) && (
        <Note tone="warn">No reviewer of this name has a key or a session. Check the spelling.</Note>
      )}
      <p>Case {found.id} is this person's next one. Others get it once it is overdue.</p>
    </Form>
  );
}

export const Assign = (props: { found: Case; onDone: () => void }): VNode | null =>
  may("reviewer") ? <Opens title="Assign">{(close) => <AssignForm {...props} close={close} />}</Opens> : null;

interface RowsProps {
  name: string;
  cases: Case[];
  empty: string;
  isResolved?: boolean;
  /** The newest decision of each case. */
  summaries?: Found[];
  onAssigned?: () => void;
}

export function CaseRows({ name, cases, isResolved, empty, summaries, onAssigned }: RowsProps): VNode {
  const rows = cases.map((it) => ({
    ...it,
    newest: summaries?.find((one) => one.decision_id === it.decisions.at(-1)),
  }));
  type Columns = Column<(typeof rows)[number]>[];
  const about: Columns = [
    ["Who", ({ newest }) => <ValueLink to={newest && whoOf(newest)} />],
    [
      "Amount",
      (it) => (
        <>
          {amountOf(flowOf(it.flow), it.newest?.input)}{" "}
          {it.decisions.length > 1 && <small>and {it.decisions.length - 1} more</small>}
        </>
      ),
      "number",
    ],
    [
      "Why",
      ({ newest }) => (newest ? <Reasons {...newest} /> : <small>This node cannot read the decision now.</small>),
    ],
  ];
  const verbs: Columns =
    onAssigned && !isResolved && may("reviewer")
      ? [["Reviewer", (it) => <Assign found={it} onDone={onAssigned} />]]
      : [];
  return (
    <Rows
      name={name}
      rows={rows}
      empty={empty}
      keyOf={(it) => it.id}
      columns={[
        ["Case", (it) => <a href={caseLink(it)}>Case {it.id}</a>],
        ...(summaries ? about : []),
        [isResolved ? "Resolution" : "State", (it) => <CaseState of={it} />],
        [isResolved ? "Resolved" : "Due", (it) => <Time at={(isResolved && it.reviews.at(-1)?.at) || it.due_at} />],
        ...verbs,
      ]}
    />
  );
}

export function QueuesPage(): VNode {
  const all = useLoad(() => get("/v1/queues"), [], REFRESH);
  const none = (
    <>
      No queue yet. <a href="#/rules?tab=queue">Create one</a>, and name it under "review" in a flow.
    </>
  );
  return (
    <>
      <Heading title="Cases" about="A case holds the decisions of one customer that wait for a person.">
        {mayDraft() && (
          <a class="button" href="#/rules?tab=queue">
            Edit queues
          </a>
        )}
        {all.value?.queues.length === 1 && (
          <NextCase queue={all.value.queues[0]?.definition.queue ?? ""} shortcut="N" />
        )}
      </Heading>
      <Card>
        <Data of={all}>
          {({ queues }) => (
            <Rows
              name="Queues"
              rows={queues}
              empty={none}
              columns={[
                [
                  "Queue",
                  ({ definition: { queue = "", description } }) => (
                    <>
                      <a href={link(["cases", queue])}>{queue}</a>
                      <br />
                      <small>{description}</small>
                    </>
                  ),
                ],
                ["First due", (it) => (it.first_due_at ? <Time at={it.first_due_at} /> : NONE)],
                ["Open", (it) => count(it.open), "number"],
                ["In review", (it) => count(it.leased), "number"],
                ["Overdue", (it) => count(it.overdue), "number"],
              ]}
            />
          )}
        </Data>
      </Card>
      {session.value?.reviews && (
        <Card title="My cases">
          <Cases tab="mine" />
        </Card>
      )}
    </>
  );
}

function Cases({ queue, tab }: { queue?: string; tab: string }): VNode {
  const { cursor } = route.value.query;
  const [changed, setChanged] = useState({});
  const isResolved = tab === "resolved";
  const filter = isResolved ? { state: "resolved" as const } : { only: tab as Api["CaseFilter"] };
  const listed = useLoad(
    () => get("/v1/cases", { queue, ...filter, cursor, summaries: true, limit: LISTED }),
    [queue, tab, cursor, changed, lastResult.value],
    { everyMs: 10_000, isFixed: true },
  );
  return (
    <Data of={listed}>
      {({ cases, summaries = [], next }) => (
        <>
          <CaseRows
            name="Cases"
            cases={cases}
            summaries={summaries}
            isResolved={isResolved}
            onAssigned={() => setChanged({})}
            empty={isResolved ? "No case is resolved yet." : "No case waits here."}
          />
          <div class="row">
            {cursor && (
              <a class="button" href={here({ cursor: null })}>
                First page
              </a>
            )}
            {next && (
              <a class="button" href={here({ cursor: next })}>
                Next page
              </a>
            )}
          </div>
        </>
      )}
    </Data>
  );
}

function Reviewers({ report }: { report: Api["QueueReport"] }): VNode {
  const agreement = ([equal = 0, compared = 0]: number[]): VNode =>
    compared ? (
      <>
        {percent(equal / compared)} <small>of {count(compared)}</small>
      </>
    ) : (
      <>{NONE}</>
    );
  return (
    <>
      <Gaps of={{ missing: report.silent }} />
      <Rows
        name="Reviewers"
        rows={report.reviewers}
        empty="Nobody has resolved a case in this period."
        columns={[
          ["Reviewer", (it) => it.reviewer],
          ["Reviews", (it) => count(it.reviews), "number"],
          ["Agrees with others", (it) => agreement(it.with_others), "number"],
          ["Agrees with outcomes", (it) => agreement(it.with_outcomes), "number"],
        ]}
      />
      <small>
        Two reviews are compared if neither reviewer saw the other one. An outcome is one that was reported, such as a
        chargeback.
      </small>
    </>
  );
}

export function QueuePage({ name }: { name: string }): VNode {
  const { tab = "" } = route.value.query;
  const period = periodOf(route.value.query.period);
  const loaded = useLoad(() => get("/v1/queues/{key}", { key: name, since: since(period) }), [name, period], {
    everyMs: 15_000,
  });
  const times = (title: string, ms?: number[] | null): [string, string, string] => [
    title,
    duration(ms?.[0]),
    ms ? `median; 90% within ${duration(ms[1])}` : "",
  ];
  return (
    <>
      <Heading title={name} about={loaded.value?.backlog.definition.description ?? "Queue"}>
        <PeriodSelect period={period} />
        <a class="button" href={objectLink("queue", name)}>
          Definition
        </a>
        <NextCase queue={name} shortcut="N" />
      </Heading>
      <Notice />
      <Data of={loaded}>
        {(report) => (
          <>
            <Stats
              items={[
                ["Open", count(report.backlog.open), `${count(report.backlog.leased)} in review`],
                ["Overdue", count(report.backlog.overdue), `due after ${report.backlog.definition.due}`],
                ["Resolved", count(report.resolved), `${count(report.late)} late`],
                times("Time to a resolution", report.waited_ms),
                times("Time of a review", report.handled_ms),
              ]}
            />
            {report.accuracy?.map((kept) => (
              <KeptAccuracy key={kept.flow} of={kept} />
            ))}
            <Tabs
              tabs={[
                ["", "Waiting"],
                ["mine", "My cases"],
                ["free", "Unassigned"],
                ["overdue", "Overdue"],
                ["escalated", "Escalated"],
                ["resolved", "Resolved"],
                ["reviewers", "Reviewers"],
              ]}
              current={tab}
            />
            <Card>{tab === "reviewers" ? <Reviewers report={report} /> : <Cases queue={name} tab={tab} />}</Card>
          </>
        )}
      </Data>
    </>
  );
}
