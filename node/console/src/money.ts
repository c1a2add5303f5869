// Amounts with their currencies. Only the server adds and converts money.
import { type Api, type Fields } from "./api";
import { NONE, UNKNOWN } from "./format";
import { type Flow, moneyField } from "./objects";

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

/** Shows the server's sums of some payments, in each of their currencies. */
export const moneyOf = (payments?: Api["Payments"] | null): string =>
  Object.entries(payments?.money ?? {})
    .map(([currency, amount]) => money(amount, currency))
    .join(", ");

/** Shows their sum in one currency. */
export const moneyIn = (payments: Api["Payments"] | undefined, currency: string): string =>
  payments ? money(payments.money[currency] ?? 0, currency) : UNKNOWN;
