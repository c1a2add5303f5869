// The node's names, codes and expressions, as a person would say them.
import type { Api } from "./api";
import { groupBy, show, words } from "./format";
import type { Flow, FlowWindow } from "./objects";

export const REDACTED = "[redacted]";
export const ZONE = Intl.DateTimeFormat().resolvedOptions().timeZone;
export const DONE: Record<string, string> = {
  approve: "approved",
  challenge: "challenged",
  review: "sent to review",
  decline: "declined",
  block: "blocked",
};
const TIMES: Record<string, string> = { s: "second", m: "minute", h: "hour", d: "day" };
const MEASURES: Record<string, string> = {
  sum: "Total",
  mean: "Average",
  min: "Lowest",
  max: "Highest",
  last: "Last",
  stddev: "Spread of the",
};
/** The verbs that queues commonly have as reasons. */
const RESOLVING_VERBS = ["accept", "allow", "approve", "block", "confirm", "decline", "dismiss", "reject", "terminate"];
/** The first pattern that matches counts. */
const DEGRADATIONS: [RegExp, string][] = [
  [/_off$/, "a flag had switched a part off"],
  [/^windows_(partial|inexact|evicted)$/, "velocity counts may be too low"],
  [/^windows_unavailable$/, "velocity counts could not be read"],
  [/^(model_|fallback_model$|without_model$)/, "a model gave no result"],
  [/^rules_(failed|overloaded)$/, "the rules did not run"],
  [/^source_/, "a vendor's API gave no full response"],
  [/^absent_input$/, "the request lacked input that a model reads"],
  [/^out_of_range$/, "a number was far outside a model's training data"],
  [/^reasons_partial$/, "a model gave no reasons in time"],
  [/^list_stale$/, "a list was out of date"],
];

export const capital = (text: string): string =>
  text.replace(/^(ip|cvv|mcc|iban|url)\b|^./, (first) => first.toUpperCase());

/** The flows' models by their reason code. A rule's own reason may begin with `MODEL_` too. */
const modelsByReason = new Map<string, string>();

export function noteModels(flows: { body: Flow }[]): void {
  for (const [model, { reason }] of flows.flatMap(({ body }) => Object.entries(body.models ?? {}))) {
    if (reason?.startsWith("MODEL_")) modelsByReason.set(reason, model);
    modelsByReason.set(`MODEL_${model.toUpperCase().replace(/[^A-Z0-9]/g, "_")}`, model);
  }
}

/** Returns "Stolen card" for `STOLEN_CARD`. */
export function phrase(code: string): string {
  const model = modelsByReason.get(code);
  return model ? `Score of the ${words(model)} model` : capital(words(code).toLowerCase());
}

/** Returns "card" for the field `card_id`. */
export const noun = (field = "unit"): string => words(field.replace(/_(id|token|hash)$/, ""));
/** The cluster's own duties have names with a colon. */
export const authorOf = (author: string): string => (author.includes(":") ? "Verdict" : author);
export const reasonOf = (why: string): string => why.replace(/ put it$/, " created it");
export const nouns = (one: string): string =>
  /[^aeiou]y$/.test(one) ? `${one.slice(0, -1)}ies` : /(ss|x)$/.test(one) ? `${one}es` : one.replace(/s?$/, "s");

/** Shows a computed value. The node writes decimals as texts with all their digits. */
export function rounded(value: unknown): string {
  if (typeof value === "boolean") return value ? "yes" : "no";
  if (value === REDACTED) return "hidden";
  const isNumber = typeof value === "number" || (typeof value === "string" && /^-?\d{1,12}\.\d+$/.test(value));
  if (!isNumber) return show(value);
  const digits = Math.abs(Number(value)) < 1 ? { maximumSignificantDigits: 2 } : { maximumFractionDigits: 2 };
  return Number(value).toLocaleString("en", digits);
}

function span(length: string): string {
  const [, number, letter = ""] = /^(\d+)([smhd])$/.exec(length) ?? [];
  if (!number) return length;
  return number === "1" ? `${letter === "h" ? "an" : "a"} ${TIMES[letter]}` : `${number} ${TIMES[letter]}s`;
}

function windowOf(name: string, flow?: Flow): FlowWindow | undefined {
  const [, of, over = "", key = "", value] =
    /^window_(\w+)\("(\w+)", (\w+(?:\(\w+\))?)(?:, (\w+))?\)$/.exec(name) ?? [];
  return of ? { of, over, key, value } : name.startsWith("windows.") ? flow?.windows?.[name.slice(8)] : undefined;
}

/** Returns a sentence such as "3 payments with this card in an hour". Other facts get their name. */
export function describeFact({ name, value }: { name: string; value?: unknown }, flow?: Flow): string {
  const window = windowOf(name, flow);
  const shown = value === REDACTED ? "hidden without the scope “sensitive”" : rounded(value);
  // A condition, a delay or another flow has no short sentence.
  if (!window || window.where || window.delay || window.flow)
    return `${window?.description?.replace(/\.$/, "") ?? phrase(name.replace(/^(windows|features)\./, "").replace(/^scores\.(.*)/, "$1 score"))}: ${shown}`;
  const keys = [window.key].flat().map((key) => noun(key.replace(/^(network|email_domain)\(\w+\)$/, "$1")));
  const whose = keys.length ? ` with this ${keys.join(" and ")}` : "";
  const scope = `${whose} ${window.over === "ever" ? "so far" : `in ${span(window.over)}`}`;
  const event = /^pay(ment)?s?$|_payments?$/.test(flow?.flow ?? "") ? "payment" : "request";
  const counted = window.of === "count" ? event : noun(window.value);
  if (["count", "distinct"].includes(window.of))
    return typeof value === "number"
      ? `${shown} ${value === 1 ? counted : nouns(counted)}${scope}`
      : `${capital(nouns(counted))}${scope}: ${shown}`;
  const measure = MEASURES[window.of];
  // A field may have the name of its measure, as `total` has.
  if (measure?.toLowerCase() === counted) return `${phrase(window.of)} of “${counted}”${scope}: ${shown}`;
  if (measure) return `${measure} ${counted}${scope}: ${shown}`;
  return `Seconds since the ${window.of === "first_seen" ? "first" : "last"} ${event}${scope}: ${shown}`;
}

/** Returns "the score is critical" for `level:critical`. */
export function describeSource(source: string): string {
  const [kind = "", name = ""] = source.split(/[:@]/);
  if (kind === "level") return `the score is ${name}`;
  return name ? `the ${words(kind)} “${words(name)}”` : words(kind);
}

/** Returns "accepted" for the reason `accept`, so that it can follow "resolved as". */
export const resolutionOf = (reason: string): string =>
  RESOLVING_VERBS.includes(reason) ? reason.replace(/e?$/, "ed") : words(reason);

/** Returns the causes in `degraded`, with one clause for each mark. A mark without words stays as it is. */
export function describeDegradation(entries: string[]): string {
  const clauses = groupBy(entries, (entry) => entry.replace(/:.*/, "")).map(([mark, group]) => {
    const subjects = group.flatMap((entry) => entry.slice(mark.length + 1) || []).join(", ");
    const code = subjects ? `${mark}: ${subjects}` : mark;
    const cause = DEGRADATIONS.find(([pattern]) => pattern.test(mark))?.[1];
    return cause ? `${cause} (${code})` : code;
  });
  return clauses.join("; ");
}

export function describeOutcome({ metric, value }: Api["ReportedOutcome"]): [what: string, value: string] {
  if (metric === "verdict:resolution") return ["Review", value ? "fraud" : "good"];
  if (metric === "verdict:reopening") return ["Review", "taken back"];
  return [phrase(metric.replace("verdict:", "")), rounded(value)];
}

const OPERATORS: Record<string, string> = {
  "==": "is",
  "===": "is",
  "!=": "is not",
  "!==": "is not",
  "<": "is below",
  "<=": "is at most",
  ">": "is above",
  ">=": "is at least",
  in: "is in",
  and: "and",
  or: "or",
  starts_with: "starts with",
  ends_with: "ends with",
};

/** Returns the targeting of a flag in words. An operation without words stays JsonLogic. */
export function describeTargeting(rule: unknown, isNested = false): string {
  if (Array.isArray(rule)) return rule.map((it) => describeTargeting(it)).join(", ");
  if (rule == null) return "the default";
  if (typeof rule !== "object") return typeof rule === "string" ? `“${rule}”` : show(rule);
  const [operator = "", given] = Object.entries(rule)[0] ?? [];
  const parts: unknown[] = [given].flat();
  const texts = parts.map((part) => describeTargeting(part, operator !== "if"));
  if (operator === "var" && parts.length === 1) return words(show(parts[0]));
  if (operator === "$ref") return `in the segment ${show(given)}`;
  if (operator === "!") return `not (${texts[0]})`;
  if (operator === "fractional")
    return `a split into ${parts
      .filter(Array.isArray)
      .map(([variant, weight = 1]) => `${show(weight)} parts “${show(variant)}”`)
      .join(" and ")}`;
  if (operator === "if")
    return texts
      .map((text, at) =>
        at % 2 ? `then ${text};` : `${at ? "else " : ""}${at < texts.length - 1 ? `if ${text},` : text}`,
      )
      .join(" ")
      .replace(/;$/, "");
  if (!Object.hasOwn(OPERATORS, operator)) return show(rule);
  const text = texts.join(` ${OPERATORS[operator]} `);
  return isNested && ["and", "or"].includes(operator) ? `(${text})` : text;
}
