// What became of decisions, as the server has counted it.
import type { VNode } from "preact";
import type { Api } from "../api";
import { count, NONE, percent, plural, UNKNOWN } from "../format";
import { money, moneyOf } from "../money";
import { link } from "../router";
import { Badge, Card, Gaps, Notes, Rows } from "./basics";
import { OUTCOMES } from "./charts";

/** Fraud is often rarer than this, and must not be rounded to zero. */
const SMALL_RATE = 0.01;

export function fraudRate(payments?: Api["PaymentsByTruth"]): string {
  const rate = payments?.fraud_rate_so_far;
  if (rate == null) return UNKNOWN;
  return rate > 0 && rate < SMALL_RATE ? `${(rate * 100).toPrecision(2)}%` : percent(rate);
}

/** The money of some payments, with a line for each currency. */
export function Sums({ of }: { of?: Api["Payments"] }): VNode {
  const sums = Object.entries(of?.money ?? {});
  return (
    <>{sums.length ? sums.map(([currency, amount]) => <div key={currency}>{money(amount, currency)}</div>) : NONE}</>
  );
}

/** What a count lacks, and what its reader must know. */
export function Caveats({ of }: { of: Api["DecisionCounts"] }): VNode {
  return (
    <>
      <Gaps of={of} />
      <Notes tone="warn" notes={of.notes?.map((note) => note.replaceAll("`", ""))} />
    </>
  );
}

export function Passages({ fates }: { fates: Api["Fates"] }): VNode {
  const rows: [title: string, payments: Api["Payments"] | undefined][] = [
    ["Went through", fates.went_through],
    ["Sent to review, no result known", fates.in_review],
    ["Declined or blocked", fates.stopped_by.flow],
    ["Rejected by a reviewer", fates.stopped_by.reviewer],
    ["Failed in the application", fates.stopped_by.application],
  ];
  return (
    <Card title="What became of the payments">
      <Rows
        name="What became of the payments"
        rows={rows.filter(([, payments]) => payments?.count)}
        empty="No decision in this period."
        columns={[
          ["Result", ([title]) => title],
          ["Payments", ([, payments]) => count(payments?.count), "number"],
          ["Money", ([, payments]) => moneyOf(payments), "number"],
        ]}
      />
      <small>
        Charged back: {count(fates.charged_back.count)}. Undisputed so far: {count(fates.decided.undisputed.count)}.
        {fates.imported.count > 0 && ` From an imported history: ${count(fates.imported.count)}.`}
      </small>
    </Card>
  );
}

/** With `filters`, each row leads to its decisions. */
export function ShadowOutcomes({
  fates,
  filters,
}: {
  fates: Api["Fates"];
  filters?: Record<string, string>;
}): VNode | null {
  const rows = OUTCOMES.flatMap((outcome) => {
    const payments = fates.shadow[outcome];
    return payments ? [{ outcome, ...payments }] : [];
  });
  if (!rows.length) return null;

  const total = ({ outcome, all }: (typeof rows)[number]): VNode | string =>
    filters ? (
      <a href={link(["decisions"], { ...filters, shadow_outcome: outcome })}>{count(all.count)}</a>
    ) : (
      count(all.count)
    );
  return (
    <Card title="What the flow would have done">
      <Rows
        name="What the flow would have done"
        rows={rows}
        columns={[
          ["Outcome", (row) => <Badge word={row.outcome} />],
          ["Payments", total, "number"],
          ["Fraud", (row) => count(row.fraud.count), "number"],
          ["Good", (row) => count(row.good.count), "number"],
          ["Undisputed", (row) => count(row.undisputed.count), "number"],
          ["Unknowable", (row) => count(row.unknowable.count), "number"],
          ["Money", (row) => moneyOf(row.all), "number"],
        ]}
      />
      <small>
        These outcomes were not enforced.
        {fates.imported.count > 0 &&
          ` The period has ${plural(fates.imported.count, "imported payment")}. A model looks too good on those that it learnt from.`}
      </small>
    </Card>
  );
}
