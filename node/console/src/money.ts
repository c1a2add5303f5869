// Amounts with their currencies. Verdict converts none, so a sum is of one currency or says that it is not.
import { type Api, type Fields } from "./api";
import { groupBy, NONE } from "./format";
import { type Flow, flowOf, moneyField } from "./objects";
import type { Parameters } from "./routes";
import { searchAll } from "./search";

type Filters = Parameters<"get", "/v1/decision-counts">;
const SAMPLE = 200;
const CURRENCIES_MAX = 40;
export const MIXED = "in mixed currencies";

const stated = (flow?: Flow): string => (typeof flow?.record === "object" && flow.record.currency) || "currency";
export const currencyField = (flow?: Flow): string | undefined =>
  flow?.fields[stated(flow)] ? stated(flow) : undefined;

/** Returns the currency of an input, or that of a sum over any inputs. */
export function currencyOf(flow?: Flow, input?: Fields | null): string {
  const field = currencyField(flow);
  if (field) return input ? String(input[field] ?? "") : MIXED;
  return stated(flow) === "currency" ? "" : stated(flow);
}

/** Shows a sum, without its cents. */
export const money = (amount: number, currency: string): string =>
  `${Math.round(amount).toLocaleString("en")} ${currency}`.trim();

export function amountOf(flow?: Flow, input?: Fields | null): string {
  const amount = Number(input?.[moneyField(flow)] ?? NaN);
  if (Number.isNaN(amount)) return NONE;
  const digits = {
    minimumFractionDigits: Number.isInteger(amount) ? 0 : 2,
    maximumFractionDigits: Math.abs(amount) < 1 ? 8 : 3,
  };
  return `${amount.toLocaleString("en", digits)} ${currencyOf(flow, input)}`.trim();
}

/** Returns the currencies of the newest decisions of some searches, the most frequent first, each with the filter that counts it alone. */
export async function findCurrencies(
  flow: Flow,
  searches: Filters[],
  most = SAMPLE,
): Promise<[currency: string, filter: Filters][]> {
  const field = currencyField(flow);
  if (!field || !flow.fields[field]?.indexed) return [[currencyOf(flow), {}]];
  const decisions: Api["FoundDecision"][] = [];
  for (const filters of searches) decisions.push(...(await searchAll({ ...filters, flow: flow.flow }, most)).decisions);
  const groups = groupBy(decisions, (it) => currencyOf(flow, it.input ?? {})).filter(([currency]) => currency);
  if (!groups.length) return [[MIXED, {}]];
  return groups.slice(0, CURRENCIES_MAX).map(([currency]) => [currency, { [`field.${field}`]: currency }]);
}

/** Returns the sum of some decisions in each currency. */
export function sumsOf(decisions: Api["FoundDecision"][]): string {
  const amount = (it: Api["FoundDecision"]): number => Number(it.input?.[moneyField(flowOf(it.flow))]) || 0;
  const groups = groupBy(decisions.filter(amount), (it) => currencyOf(flowOf(it.flow), it.input ?? {}));
  return groups
    .map(([currency, all]) =>
      money(
        all.reduce((total, it) => total + amount(it), 0),
        currency,
      ),
    )
    .join(", ");
}
