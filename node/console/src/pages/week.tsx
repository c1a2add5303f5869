// A lead's week: the money beside the week before, the backlog, and what each rule is worth.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Api, get, objects } from "../api";
import { count, duration, moment, UNKNOWN } from "../format";
import { useLoad } from "../load";
import { currencyOf, money, moneyIn } from "../money";
import { blindSpots, type Flow, flows, queueOf, ruleId, type RuleSet } from "../objects";
import { go, here, link, route, ruleLink } from "../router";
import { Card, type Column, Data, Empty, Gaps, Heading, Note, Notes, Rows, Select, Stats } from "../ui/basics";
import { Caveats, fraudRate, Passages, ShadowOutcomes } from "../ui/fates";
import { phrase } from "../wording";

interface Week {
  since: string;
  until: string;
}
const WEEK_MS = 7 * 86_400_000;

type Figure = (counts: Api["DecisionCounts"], currency: string) => string;

const finalLoss: Figure = ({ estimate }, currency) => {
  const range = estimate?.money[currency];
  if (!range) return UNKNOWN;
  return range.low === range.high
    ? money(range.high, currency)
    : `${count(range.low)} to ${money(range.high, currency)}`;
};

const FIGURES: [title: string, show: Figure][] = [
  ["Fraud lost (so far)", ({ fates }, currency) => moneyIn(fates?.lost, currency)],
  ["Final loss (estimate)", finalLoss],
  ["Fraud stopped (known)", ({ fates }, currency) => moneyIn(fates?.stopped.fraud, currency)],
  ["Stopped, truth unknown", ({ fates }, currency) => moneyIn(fates?.stopped.unknowable, currency)],
];

function weekOf(back: number, now: number): Week {
  const until = now - back * WEEK_MS;
  return { since: new Date(until - WEEK_MS).toISOString(), until: new Date(until).toISOString() };
}

const countIn = (flow: Flow, week: Week, more: object = {}): Promise<Api["DecisionCounts"]> =>
  get("/v1/decision-counts", { flow: flow.flow, scope: "cluster", interval: "7d", ...week, ...more });

function describeEstimate({ estimate }: Api["DecisionCounts"], currency: string): string {
  if (!estimate?.count) return `The final loss is unknown. ${estimate?.why_unknown ?? ""}`;
  if (estimate.median_delay_ms == null) return "";

  const { low, high } = estimate.count;
  const expected = estimate.money[currency]?.expected;
  return [
    `Half of the chargebacks arrive within ${duration(estimate.median_delay_ms)}.`,
    `Expect ${count(low)} to ${count(high)} lost payments in the end${expected ? `, and about ${money(expected, currency)}` : ""}.`,
    "A range holds the final value nine times in ten, unless a new attack has begun.",
  ].join(" ");
}

function Money({ flow, week, earlier }: { flow: Flow; week: Week; earlier: Week }): VNode {
  const loaded = useLoad(
    () => Promise.all([countIn(flow, week, { estimate: true }), countIn(flow, earlier, { estimate: true })]),
    [flow.flow, week.until],
    { isFixed: true },
  );
  return (
    <Data of={loaded}>
      {([now, before]) => {
        const [main = "", ...others] = new Set([now, before].flatMap((counts) => counts.currencies ?? []));
        const missing = [...new Set([now, before].flatMap((counts) => counts.missing ?? []))];
        const column = ([title, show]: [string, Figure]): Column<string> => [
          title,
          (currency) => (
            <>
              {show(now, currency)}
              <br />
              <small>{show(before, currency)} before</small>
            </>
          ),
          "number",
        ];
        return (
          <>
            <Caveats of={{ ...now, missing, complete_since: before.complete_since }} />
            {!main && !currencyOf(flow) && (
              <Note tone="plain">
                The flow names no currency. Add <code>record: {"{ currency: EUR }"}</code> to it.
              </Note>
            )}
            <Stats
              items={FIGURES.map(([title, show]) => [
                title,
                show(now, main),
                `${show(before, main)} in the week before`,
              ])}
            />
            <p class="faint">
              Lost is known fraud that went through, also after a review or a challenge. {describeEstimate(now, main)} A
              declined payment gets no chargeback, so its truth stays unknown unless somebody reports it. Declined and
              later reported as good: {moneyIn(now.fates?.stopped.good, main)}.
            </p>
            {others.length > 0 && (
              <Card title="Other currencies">
                <Rows
                  name="Other currencies"
                  rows={others}
                  columns={[["Currency", (currency) => currency || UNKNOWN], ...FIGURES.map(column)]}
                />
                <small>
                  For one sum, give the flow <code>record.reporting_currency</code> and <code>record.rates</code>.
                </small>
              </Card>
            )}
            {now.fates && <Passages fates={now.fates} />}
            {now.fates && <ShadowOutcomes fates={now.fates} />}
          </>
        );
      }}
    </Data>
  );
}

function Backlog({ flow, week }: { flow: Flow; week: Week }): VNode | null {
  const queue = queueOf(flow);
  return queue ? <QueueBacklog queue={queue} week={week} /> : null;
}

function QueueBacklog({ queue, week }: { queue: string; week: Week }): VNode {
  const loaded = useLoad(() => get("/v1/queues/{key}", { key: queue, ...week }), [queue, week.until], {
    isFixed: true,
  });
  return (
    <Data of={loaded}>
      {({ backlog, resolved, late, waited_ms }) => (
        <Stats
          items={[
            [
              "Cases open now",
              count(backlog.open),
              <a href={link(["cases", queue], { tab: "overdue" })}>{count(backlog.overdue)} overdue</a>,
            ],
            ["Resolved in this week", resolved < 10_000 ? count(resolved) : "10,000 or more", `${count(late)} late`],
            ["Usual wait for a review", duration(waited_ms?.[0]), "the median"],
          ]}
        />
      )}
    </Data>
  );
}

function Worth({ flow, week }: { flow: Flow; week: Week }): VNode {
  const loaded = useLoad(
    () =>
      Promise.all([
        objects<RuleSet>("rule_set"),
        countIn(flow, week, { by_rule: true }),
        countIn(flow, week, { by_rule: true, outcome: "review" }),
      ]),
    [flow.flow, week.until],
    { isFixed: true },
  );
  return (
    <Data of={loaded}>
      {([sets, all, reviewed]) => {
        const rules = sets
          .filter((set) => flow.rules?.includes(set.name))
          .flatMap((set) =>
            set.body.rules.map(({ id }) => {
              const hits = all.rules?.[`${set.name}/${id}`] ?? all.rules?.[id];
              const reviews = reviewed.rule_fates?.[`${set.name}/${id}`] ?? reviewed.rule_fates?.[id];
              const title = <a href={ruleLink(flow.flow, set.name, id)}>{phrase(ruleId(flow, sets, set.name, id))}</a>;
              return { title, hits, reviews };
            }),
          );
        const rows = rules
          .filter((it) => it.reviews)
          .sort(
            (left, right) =>
              (right.reviews?.fraud_rate_so_far ?? 0) - (left.reviews?.fraud_rate_so_far ?? 0) ||
              (right.reviews?.all.count ?? 0) - (left.reviews?.all.count ?? 0),
          );
        const idle = rules.filter((it) => !it.hits);
        return (
          <div class="columns">
            <Card title="Rules that earn their reviews, the best first">
              <Gaps of={reviewed} />
              <Rows
                name="Rules in reviews"
                rows={rows}
                empty={reviewed.rule_fates ? "No rule hit in a review." : "These figures are unknown."}
                columns={[
                  ["Rule", (it) => it.title],
                  ["Reviews", (it) => count(it.reviews?.all.count), "number"],
                  ["Frauds", (it) => count(it.reviews?.fraud.count), "number"],
                  ["Fraud so far", (it) => fraudRate(it.reviews), "number"],
                ]}
              />
              <small>A review counts for every rule that hit in it. The share is of all its reviews.</small>
            </Card>
            <Card title="Rules that never hit in this week">
              {idle.length ? (
                <ul class="bare">
                  {idle.map((it, at) => (
                    <li key={at}>{it.title}</li>
                  ))}
                </ul>
              ) : (
                <Empty>Every rule has hit.</Empty>
              )}
            </Card>
          </div>
        );
      }}
    </Data>
  );
}

export function WeekPage(): VNode {
  const all = useLoad(flows, []);
  const [now] = useState(Date.now);
  const back = Math.min(520, Math.max(0, parseInt(route.value.query.back ?? "") || 0));
  const week = weekOf(back, now);
  const flow = all.value?.find((it) => it.name === route.value.query.flow) ?? all.value?.[0];
  return (
    <>
      <Heading title="Week" about={`${moment(week.since, "minute")} to ${moment(week.until, "minute")}`}>
        <Select
          label="Flow"
          value={flow?.name ?? ""}
          options={all.value?.map((it) => it.name) ?? []}
          onChange={(flow) => go(here({ flow }))}
        />
        <a class="button" href={here({ back: back + 1 })}>
          Earlier
        </a>
        {back > 0 && (
          <a class="button" href={here({ back: back - 1 })}>
            Later
          </a>
        )}
      </Heading>
      <Data of={all}>
        {() =>
          flow ? (
            <>
              <Notes tone="warn" notes={blindSpots(flow)} />
              {!blindSpots(flow).length && <Money flow={flow.body} week={week} earlier={weekOf(back + 1, now)} />}
              <Backlog flow={flow.body} week={week} />
              <Worth flow={flow.body} week={week} />
            </>
          ) : (
            <Empty>There is no flow yet.</Empty>
          )
        }
      </Data>
    </>
  );
}
