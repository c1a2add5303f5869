// Counts of the cluster's decisions.
import { type Api, get, session } from "./api";
import { type Period, PERIODS, since, sum } from "./format";
import { type Loaded, useLoad } from "./load";
import type { Parameters } from "./routes";

/** Returns how often a page asks again. A long period costs the nodes more, and changes less. */
export function refreshMs(period: Period): number {
  const isFilling = (session.value?.generated_percent ?? 100) < 100;
  return isFilling ? 2_000 : PERIODS[period].interval === "1d" ? 15_000 : 5_000;
}

export function useCounts(
  filters: Parameters<"get", "/v1/decision-counts">,
  period: Period,
): Loaded<Api["DecisionCounts"]> {
  const load = (): Promise<Api["DecisionCounts"]> =>
    get("/v1/decision-counts", {
      scope: "cluster",
      since: since(period),
      interval: PERIODS[period].interval,
      ...filters,
    });
  return useLoad(load, [JSON.stringify(filters), period], { everyMs: refreshMs(period), isFixed: true });
}

/** Returns the share of fraud among the decisions with a label. */
export function fraudShare(labels?: Record<string, Api["DecisionTally"]>): number {
  const [positive, negative] = [labels?.positive?.count ?? 0, labels?.negative?.count ?? 0];
  return positive / (positive + negative);
}

export function frauds(
  counted: Pick<Api["Counted"], "groups"> | undefined,
  wasApproved: boolean,
  part: "count" | "amount",
): number {
  const groups = counted?.groups.filter(
    (group) => group.label === "positive" && (group.outcome === "approve") === wasApproved,
  );
  return sum(groups?.map((group) => group[part]) ?? []);
}
