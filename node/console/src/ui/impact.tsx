// What a change would have done to payments and their money. The node computes every figure.
import type { VNode } from "preact";
import type { Api } from "../api";
import { count } from "../format";
import { money } from "../money";
import { Badge, Note, Rows, Stats } from "./basics";

type Sum = Api["ImpactSum"];
type Group = Api["ImpactGroup"];
type Column<T> = [title: string, cell: (row: T) => VNode, align: "number"];

const PARTS: [title: string, part: keyof Group][] = [
  ["Payments", "all"],
  ["Fraud", "fraud"],
  ["Good", "good"],
  ["Undisputed so far", "undisputed"],
  ["Unknowable", "unknowable"],
];

export const moneyList = (sums: Sum["money"]): string =>
  Object.entries(sums)
    .map(([currency, amount]) => money(amount, currency))
    .join(", ");

/** Shows a number of false alarms, to which some alarms without a label may belong too. */
export function falseAlarms(known = 0, unlabelled?: number): string {
  if (unlabelled === 0) return count(known);
  return known ? `${count(known)} so far` : "unknown";
}

/** Shows false alarms before and after. A backtest of an older release does not say whether labels are missing. */
export const falseAlarmChange = (known: number[], impact?: Api["ChangeImpact"] | null): string =>
  known.map((alarms, side) => falseAlarms(alarms, impact?.unlabelled_alarms[side])).join(" → ");

/** Shows the texts before and after a change, or one if both are equal. */
const change = (texts: string[]): string => [...new Set(texts)].join(" → ");
const countsOf = (sums: Sum[]): string => change(sums.map((sum) => count(sum.count)));

function moneyOf(sums: Sum[]): string {
  const texts = sums.map((sum) => moneyList(sum.money));
  return texts.some(Boolean) ? change(texts.map((text) => text || "0")) : "";
}

/** Shows each currency on a line of its own, so that many currencies do not widen a table. */
function Cell({ sums }: { sums: Sum[] }): VNode {
  const currencies = [...new Set(sums.flatMap((sum) => Object.keys(sum.money)))].toSorted();
  return (
    <>
      {countsOf(sums)}
      {currencies.map((currency) => (
        <div key={currency}>
          <small>
            {change(sums.map((sum) => money(sum.money[currency] ?? 0, "")))} {currency}
          </small>
        </div>
      ))}
    </>
  );
}

function columnsOf<T>(groupsOf: (row: T) => Group[]): Column<T>[] {
  return PARTS.map(([title, part]) => [
    title,
    (row) => <Cell sums={groupsOf(row).map((group) => group[part])} />,
    "number",
  ]);
}

export function Impact({ impact }: { impact: Api["ChangeImpact"] }): VNode {
  const effects = [
    { name: "Newly declined or blocked", group: impact.stopped },
    { name: "Newly challenged or reviewed", group: impact.delayed },
    { name: "No longer declined or blocked", group: impact.released },
  ].filter(({ group }) => group.all.count > 0);

  const tile = (name: string, sums: Sum[]): [string, string, string] => [name, countsOf(sums), moneyOf(sums)];

  return (
    <>
      <Stats
        items={[
          tile("Undisputed payments that it would stop", [impact.undisputed_stopped]),
          tile("Frauds that it would stop", [impact.stopped.fraud]),
          tile("Known fraud that would go through", impact.lost),
        ]}
      />
      {effects.length > 0 && (
        <Rows
          name="Effects of the change"
          rows={effects}
          columns={[["Effect", (effect) => effect.name], ...columnsOf((effect: { group: Group }) => [effect.group])]}
        />
      )}
      <Rows
        name="Outcomes before and after"
        rows={impact.outcomes}
        empty="The period has no decisions."
        columns={[
          ["Outcome, before → after", (row) => <Badge word={row.outcome} />],
          ...columnsOf((row: Api["OutcomeImpact"]) => [row.before, row.after]),
        ]}
      />
      {impact.warnings.map((warning) => (
        <Note key={warning}>{warning}</Note>
      ))}
    </>
  );
}
