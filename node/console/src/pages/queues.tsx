// Queues: their backlogs, their cases, and the work of their reviewers.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Api, get, may, mayDraft, session } from "../api";
import { type Case, caseLink, isMine, notice, paymentsOf, sumOf, takeNext } from "../cases";
import { count, duration, NONE, percent, periodOf, since } from "../format";
import { useLoad } from "../load";
import { amountOf } from "../money";
import { flowOf } from "../objects";
import { here, link, objectLink, route } from "../router";
import type { Found } from "../search";
import { Opens } from "../ui/action";
import {
  Badge,
  Card,
  type Column,
  Data,
  Gaps,
  Heading,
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
import { resolutionOf } from "../wording";
import { KeptAccuracy } from "./accuracy";
import { Assign } from "./case-assign";
import { CaseBatch } from "./case-batch";
import { CloseCases } from "./close-cases";
import "./cases.css";

const LISTED = 25;
const AMOUNTS_SHOWN = 6;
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
        <Badge word={resolution.label} text={resolutionOf(resolution.reason)} /> by {resolution.lease.reviewer}{" "}
        {of.reopened && <Badge word="warning" text="reopened" />}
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

/** The sum of a case, and the amounts that make it up. */
function Amounts({ of, summaries = [] }: { of: Case; summaries?: Found[] }): VNode {
  const payments = paymentsOf(of, summaries);
  const sum = sumOf(of, payments);
  if (of.decisions.length === 1) return <>{sum ?? NONE}</>;

  const amounts = sum ? payments.slice(0, AMOUNTS_SHOWN).map(({ input }) => amountOf(flowOf(of.flow), input)) : [];
  const others = of.decisions.length - amounts.length;
  const parts = others ? [...amounts, `${others} more`] : amounts;
  return (
    <>
      {sum} <small class="payments">{sum ? parts.join(" + ") : `${others} decisions`}</small>
    </>
  );
}

interface RowsProps {
  name: string;
  cases: Case[];
  empty: string;
  isResolved?: boolean;
  /** The decisions of the cases. */
  summaries?: Found[];
  onAssigned?: () => void;
  selection?: { selected: Case[]; select: (cases: Case[]) => void };
}

export function CaseRows({ name, cases, isResolved, empty, summaries, onAssigned, selection }: RowsProps): VNode {
  const rows = cases.map((it) => ({
    ...it,
    newest: summaries?.find((one) => one.decision_id === it.decisions.at(-1)),
  }));
  type Columns = Column<(typeof rows)[number]>[];
  const about: Columns = [
    ["Who", ({ newest }) => <ValueLink to={newest && whoOf(newest)} />],
    ["Amount", (found) => <Amounts of={found} summaries={summaries} />, "number"],
    [
      "Why",
      ({ newest }) => (newest ? <Reasons {...newest} /> : <small>This node cannot read the decision now.</small>),
    ],
  ];
  const verbs: Columns =
    onAssigned && !isResolved && may("reviewer")
      ? [["Reviewer", (it) => <Assign found={it} onDone={onAssigned} />]]
      : [];
  if (selection) {
    const { selected, select } = selection;
    const checkbox = (found: Case): VNode => {
      const others = selected.filter((other) => other.id !== found.id);
      const isSelected = others.length < selected.length;
      const toggle = (): void => select(isSelected ? others : [...others, found]);
      return <input type="checkbox" aria-label={`Select case ${found.id}`} checked={isSelected} onChange={toggle} />;
    };
    verbs.push(["Select", checkbox]);
  }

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
      No case waits. A flow's reviews appear here under its name, or in <a href="#/rules?tab=queue">a queue</a> that it
      names.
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
      <Notice />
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

function Cases({ definition, tab }: { definition?: Api["QueueDefinition"]; tab: string }): VNode {
  const queue = definition?.queue;
  const [selected, select] = useState<Case[]>([]);
  const { cursor } = route.value.query;
  const [changed, setChanged] = useState({});
  const isResolved = tab === "resolved";
  const filter = isResolved ? { state: "resolved" as const } : { only: tab as Api["CaseFilter"] };
  const listed = useLoad(
    () => get("/v1/cases", { queue, ...filter, cursor, summaries: true, every_decision: true, limit: LISTED }),
    [queue, tab, cursor, changed, lastResult.value, notice.value],
    { everyMs: 10_000, isFixed: true },
  );
  const canSelect = definition && !isResolved && may("reviewer");
  return (
    <>
      {canSelect && (
        <CaseBatch
          listed={listed.value?.cases ?? []}
          selected={selected}
          select={select}
          queue={definition}
          onDone={() => setChanged({})}
        />
      )}
      <Data of={listed}>
        {({ cases, summaries = [], next }) => (
          <>
            <CaseRows
              name="Cases"
              cases={cases}
              summaries={summaries}
              isResolved={isResolved}
              onAssigned={() => setChanged({})}
              selection={canSelect ? { selected, select } : undefined}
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
    </>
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
  const { tab = "", cursor = "" } = route.value.query;
  const period = periodOf(route.value.query.period);
  const loaded = useLoad(
    () => get("/v1/queues/{key}", { key: name, since: since(period) }),
    [name, period, notice.value],
    {
      everyMs: 15_000,
    },
  );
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
        {may("editor") && session.value?.reviews && (
          <Opens title="Close cases">{(close) => <CloseCases queue={name} close={close} />}</Opens>
        )}
        <NextCase queue={name} shortcut="N" />
      </Heading>
      <Notice />
      <Data of={loaded}>
        {(report) => (
          <>
            {report.backlog.share_used_percent >= 100 && (
              <Note tone="bad">
                This queue has used its share of memory. New decisions wait for their cases until you close or resolve
                some.
              </Note>
            )}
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
            <Card>
              {tab === "reviewers" ? (
                <Reviewers report={report} />
              ) : (
                <Cases key={`${name}/${tab}/${cursor}`} definition={report.backlog.definition} tab={tab} />
              )}
            </Card>
          </>
        )}
      </Data>
    </>
  );
}
