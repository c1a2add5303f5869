// Counts of the cluster's decisions.
import { type Api, get, session } from "./api";
import { type Period, PERIODS, since } from "./format";
import { type Loaded, useLoad } from "./load";
import type { Parameters } from "./routes";

/** Returns how often a page asks again. A long period costs the nodes more, and changes less. */
export function refreshMs(period: Period): number {
  const isFilling = (session.value?.generated_percent ?? 100) < 100;
  return isFilling ? 2_000 : PERIODS[period].interval.endsWith("d") ? 15_000 : 5_000;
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
