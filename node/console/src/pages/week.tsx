// A lead's week: the money beside the week before, the backlog, and what each rule is worth.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Api, get, objects } from "../api";
import { fraudShare } from "../counts";
import { count, duration, moment, percent, sum } from "../format";
import { useLoad } from "../load";
import { currencyField, findCurrencies, MIXED, money } from "../money";
import { blindSpots, type Flow, flows, ruleId, type RuleSet } from "../objects";
import { go, here, link, route, ruleLink } from "../router";
import { Card, type Column, Data, Empty, Gaps, Heading, Note, Notes, Rows, Select, Stats } from "../ui/basics";
import { OUTCOMES } from "../ui/charts";
import { phrase } from "../wording";

type Total = Api["Counted"];
interface Week {
  since: string;
  until: string;
}
interface Row {
  currency: string;
  now: Total;
  before: Total;
}
const WEEK_MS = 7 * 86_400_000;
const DECLINES = ["decline", "block"];
/** Only frauds and declines count in the figures, so the currencies are sought among these. */
const COUNTED = [{ label: "positive" }, { outcome: "decline" }, { outcome: "block" }] as const;
const SOUGHT_MAX = 3_000;

const countedIn = ({ groups }: Total): number =>
  sum(groups.filter((it) => it.label === "positive" || DECLINES.includes(it.outcome)).map((it) => it.count));

const amountIn = (total: Total, outcomes: readonly string[], labels: string[]): number =>
  sum(total.groups.filter((it) => outcomes.includes(it.outcome) && labels.includes(it.label)).map((it) => it.amount));

const FIGURES: [title: string, caveat: string, of: (total: Total) => number][] = [
  ["Fraud stopped", "estimate", (total) => amountIn(total, OUTCOMES.slice(1), ["positive"])],
  ["Fraud lost", "so far", (total) => amountIn(total, ["approve"], ["positive"])],
  ["Wrongly declined", "estimate, at most", (total) => amountIn(total, DECLINES, ["negative", "unknown"])],
];

function weekOf(back: number, now: number): Week {
  const until = now - back * WEEK_MS;
  return { since: new Date(until - WEEK_MS).toISOString(), until: new Date(until).toISOString() };
}

const countIn = (flow: Flow, week: Week, more: object = {}): Promise<Api["DecisionCounts"]> =>
  get("/v1/decision-counts", { flow: flow.flow, scope: "cluster", interval: "7d", ...week, ...more });

async function readMoney(flow: Flow, week: Week, earlier: Week): Promise<{ rows: Row[]; gaps: Api["DecisionCounts"] }> {
  const both = { ...week, since: earlier.since };
  const gaps = await countIn(flow, both);
  const searches = countedIn(gaps.total) ? COUNTED.map((it) => ({ ...it, ...both })) : [{ until: week.until }];
  const rows: Row[] = [];
  for (const [currency, filter] of await findCurrencies(flow, searches, SOUGHT_MAX)) {
    const [now, before] = await Promise.all([countIn(flow, week, filter), countIn(flow, earlier, filter)]);
    gaps.missing = [...new Set([gaps, now, before].flatMap((it) => it.missing ?? []))];
    rows.push({ currency, now: now.total, before: before.total });
  }
  rows.sort((left, right) => right.now.count + right.before.count - left.now.count - left.before.count);
  return { rows, gaps };
}

function Money({ flow, week, earlier }: { flow: Flow; week: Week; earlier: Week }): VNode {
  const loaded = useLoad(() => readMoney(flow, week, earlier), [flow.flow, week.until], { isFixed: true });
  return (
    <Data of={loaded}>
      {({ rows, gaps }) => {
        const [main, ...others] = rows as [Row, ...Row[]];
        const left = countedIn(gaps.total) - sum(rows.map((it) => countedIn(it.now) + countedIn(it.before)));
        const cell =
          (of: (total: Total) => number) =>
          (it: Row): VNode => (
            <>
              {money(of(it.now), it.currency)} <small>({count(of(it.before))} before)</small>
            </>
          );
        return (
          <>
            <Gaps of={gaps} />
            {main.currency === MIXED && gaps.total.count > 0 && (
              <Note tone="warn">
                These sums add up all currencies. To see each, give the field {currencyField(flow)}{" "}
                <code>indexed: true</code> in the flow.
              </Note>
            )}
            {!main.currency && (
              <Note tone="plain">
                The flow names no currency. Add <code>record: {"{ currency: EUR }"}</code> to it.
              </Note>
            )}
            {left > 0 && (
              <Note tone="warn">
                The sums are too low. They leave out {count(left)} of {count(countedIn(gaps.total))} frauds and
                declines, whose currency is absent or rare.
              </Note>
            )}
            <Stats
              items={FIGURES.map(([title, caveat, of]) => [
                `${title} (${caveat})`,
                money(of(main.now), main.currency),
                `${money(of(main.before), main.currency)} in the week before`,
              ])}
            />
            {others.length > 0 && (
              <Card title="Other currencies">
                <Rows
                  name="Other currencies"
                  rows={others}
                  columns={[
                    ["Currency", (it) => it.currency],
                    ...FIGURES.map(([title, , of]): Column<Row> => [title, cell(of), "number"]),
                  ]}
                />
              </Card>
            )}
            <p class="faint">
              Stopped is known fraud that was declined, reviewed or challenged, though some of it may have passed later.
              Lost is known fraud that was approved: it grows as chargebacks arrive, so the newer week looks better than
              it is. Nobody learns how a declined payment would have ended, so wrongly declined counts every decline
              that is not known as fraud. Of that, {money(amountIn(main.now, DECLINES, ["negative"]), main.currency)} is
              known to be good.
            </p>
          </>
        );
      }}
    </Data>
  );
}

function Backlog({ queue, week }: { queue: string; week: Week }): VNode {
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
              const [hits, labels] = [all, reviewed].map((it) => it.rules?.[`${set.name}/${id}`] ?? it.rules?.[id]);
              const title = <a href={ruleLink(flow.flow, set.name, id)}>{phrase(ruleId(flow, sets, set.name, id))}</a>;
              return { title, hits, labels, reviews: sum(Object.values(labels ?? {}).map((it) => it.count)) };
            }),
          );
        const rows = rules
          .filter((it) => it.reviews)
          .sort(
            (left, right) =>
              (fraudShare(right.labels) || 0) - (fraudShare(left.labels) || 0) || right.reviews - left.reviews,
          );
        const idle = rules.filter((it) => !it.hits);
        return (
          <div class="columns">
            <Card title="Rules that earn their reviews, the best first">
              <Gaps of={reviewed} />
              <Rows
                name="Rules in reviews"
                rows={rows}
                empty="No rule hit in a review."
                columns={[
                  ["Rule", (it) => it.title],
                  ["Reviews", (it) => count(it.reviews), "number"],
                  ["Frauds", (it) => count(it.labels?.positive?.count ?? 0), "number"],
                  ["Share of known", (it) => percent(fraudShare(it.labels)), "number"],
                ]}
              />
              <small>A review counts for every rule that hit in it. The share is of those with a known result.</small>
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
              {flow.body.review && <Backlog queue={flow.body.review.queue} week={week} />}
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
