// Queues: their backlogs, their cases, and the work of their reviewers.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Api, get, session } from "../api";
import { type Case, caseLink, isMine, notice, takeNext } from "../cases";
import { count, duration, NONE, percent, periodOf, since, words } from "../format";
import { useLoad } from "../load";
import { link, objectLink, route } from "../router";
import { Badge, Card, Data, Gaps, Heading, Note, PeriodSelect, Rows, Stats, Tabs, Time } from "../ui/basics";
import { Shortcut } from "../ui/shortcut";

const LISTED = 50;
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
      {of.escalated_by && <Badge word="warning" text="escalated" />}{" "}
      {of.lease && !isPast(of.lease.until) && `held by ${isMine(of) ? "you" : of.lease.reviewer}`}
    </>
  );
}

export function CaseRows({
  name,
  cases,
  isResolved,
  empty,
}: {
  name: string;
  cases: Case[];
  isResolved: boolean;
  empty: string;
}): VNode {
  return (
    <Rows
      name={name}
      rows={cases}
      empty={empty}
      columns={[
        ["Case", (it) => <a href={caseLink(it)}>Case {it.id}</a>],
        [isResolved ? "Resolution" : "State", (it) => <CaseState of={it} />],
        [isResolved ? "Resolved" : "Due", (it) => <Time at={(isResolved && it.reviews.at(-1)?.at) || it.due_at} />],
        ["Decisions", (it) => it.decisions.length, "number"],
        ["Expected loss", (it) => count(it.expected_loss), "number"],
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
      <Heading title="Cases" about="A case holds the decisions of one unit that wait for a person.">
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
    </>
  );
}

function Cases({ queue, isResolved }: { queue: string; isResolved: boolean }): VNode {
  const listed = useLoad(
    () => get("/v1/cases", { queue, state: isResolved ? "resolved" : "open", limit: LISTED }),
    [queue, isResolved],
    REFRESH,
  );
  return (
    <Data of={listed}>
      {({ cases }) => (
        <>
          <CaseRows
            name="Cases"
            cases={cases}
            isResolved={isResolved}
            empty={isResolved ? "No case is resolved yet." : "No case waits."}
          />
          {cases.length === LISTED && (
            <small>
              The {isResolved ? "newest" : "first"} {LISTED} are shown.
            </small>
          )}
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
            <Tabs
              tabs={[
                ["", "Waiting"],
                ["resolved", "Resolved"],
                ["reviewers", "Reviewers"],
              ]}
              current={tab}
            />
            <Card>
              {tab === "reviewers" ? (
                <Reviewers report={report} />
              ) : (
                <Cases queue={name} isResolved={tab === "resolved"} />
              )}
            </Card>
          </>
        )}
      </Data>
    </>
  );
}
