// Searches that read more than one page, and their CSV.
import { type Api, get } from "./api";
import { show } from "./format";
import type { Parameters } from "./routes";
import { REDACTED } from "./wording";

export type Search = Parameters<"get", "/v1/decisions">;
export type Found = Api["FoundDecision"];
const PAGE_MAX = 1_000;

export const search = (query: Search): Promise<Api["DecisionPage"]> =>
  get("/v1/decisions", { input: true, ...query, scope: "cluster" });

/** Reads the newest `most` decisions. `next` says that there may be more. A throw of `onPage` ends it. */
export async function searchAll(
  query: Search,
  most: number,
  onPage?: (count: number) => void,
): Promise<Api["DecisionPage"]> {
  let all: Api["DecisionPage"] = { decisions: [], next: null };
  do {
    const page = await search({ ...query, cursor: all.next, limit: Math.min(PAGE_MAX, most - all.decisions.length) });
    const missing = [...new Set([...(all.missing ?? []), ...(page.missing ?? [])])];
    all = { ...all, ...page, missing, decisions: [...all.decisions, ...page.decisions] };
    onPage?.(all.decisions.length);
  } while (all.next && all.decisions.length < most);
  return all;
}

/** Fails a download that would lack records. */
export function requireWhole(page: Pick<Api["DecisionPage"], "missing" | "flows_left_out">): void {
  const [node] = page.missing ?? [];
  if (node !== undefined) throw new Error(`Records of node ${node} are missing. See the page Cluster, and try again.`);

  const [leftOut] = Object.entries(page.flows_left_out ?? {});
  if (leftOut) throw new Error(`The flow ${leftOut[0]} would be left out: ${leftOut[1]}. Choose one flow.`);
}

type Reported = Api["ReportedOutcome"];

/** Reads the outcomes that were reported for the decisions of a search, such as chargebacks, by decision id. */
export async function readOutcomes(query: Search, found: Api["DecisionPage"]): Promise<Map<string, Reported[]>> {
  const outcomes = new Map<string, Reported[]>();
  const newest = found.decisions[0];
  if (!newest) return outcomes;

  // Later decisions are not in the file, and must not prolong the reading.
  const until = new Date(Date.parse(newest.at) + 1).toISOString();
  let cursor: string | null = null;
  do {
    const parameters: Search = { ...query, until, cursor, limit: PAGE_MAX, scope: "cluster" };
    const page = await get("/v1/records", parameters);
    for (const { decision, observed } of page.records) {
      // The column `label` already has what reviewers have decided.
      const reported = observed.filter((outcome) => !outcome.metric.startsWith("verdict:"));
      if (reported.length) outcomes.set(String(decision.decision_id), reported);
    }
    requireWhole(page);
    cursor = page.next;
  } while (cursor);
  return outcomes;
}

/** Every cell is quoted, because some spreadsheets split at semicolons. */
function toCell(value: unknown): string {
  const text = value == null ? "" : show(value);
  const isFormula = /^\s*[=+\-@＝＋－＠]|^[\t\r]/.test(text) && !/^-\d+(\.\d+)?$/.test(text);
  return `"${isFormula ? "'" : ""}${text.replaceAll('"', '""')}"`;
}

export function toCsv(decisions: Found[], outcomes: Map<string, Reported[]>): string {
  const own = ["decision_id", "at", "flow", "outcome", "score", "label", "request_id", "erased", "unreadable"] as const;
  const fields = [...new Set(decisions.flatMap((it) => Object.keys(it.input ?? {})))].sort();
  const orAlias = (value: unknown, alias?: string | null): unknown => (value === REDACTED && alias) || value;
  const metrics = [...new Set([...outcomes.values()].flat().map((outcome) => outcome.metric))].sort();
  const reportedCells = (decision: Found, metric: string): unknown[] => {
    const reported = outcomes.get(decision.decision_id)?.filter((outcome) => outcome.metric === metric) ?? [];
    const last = reported.at(-1);
    return [last?.value, last?.at, reported.length];
  };

  const rows = decisions.map((it) => [
    ...own.map((name) => it[name]),
    orAlias(it.unit, it.unit_alias),
    it.reasons.join(" "),
    ...fields.map((name) => orAlias(it.input?.[name], it.aliases?.[name])),
    it.fate?.passage,
    it.fate?.truth,
    ...metrics.flatMap((metric) => reportedCells(it, metric)),
  ]);
  const header = [
    ...own,
    "unit",
    "reasons",
    ...fields.map((name) => `input.${name}`),
    "passage",
    "truth",
    ...metrics.flatMap((metric) => [`reported.${metric}`, `reported.${metric}.at`, `reported.${metric}.count`]),
  ];
  // Without the mark, Excel reads the file in the system's code page.
  return "\ufeff" + [header, ...rows].map((row) => `${row.map(toCell).join(",")}\r\n`).join("");
}
