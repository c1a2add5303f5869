// A reviewer's way through a queue: taking the next case, and keeping its lease.
import { signal } from "@preact/signals";
import { useLayoutEffect, useRef } from "preact/hooks";
import { type Api, type Failure, failureOf, get, newId, post, session } from "./api";
import { groupBy, sum } from "./format";
import { amountOf, currencyOf } from "./money";
import { flowOf, moneyField } from "./objects";
import { go, link } from "./router";
import type { Found } from "./search";
import { flush, pending } from "./undo";
import { resolutionOf } from "./wording";

export type Case = Api["Case"];
const UNITS_MS: Record<string, number> = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000 };
const ACTIVITY = ["keydown", "pointerdown", "pointermove", "wheel"];

/** The result of the last step, for the page to which that step led. */
export const notice = signal<{ address: string; text: string } | null>(null);
addEventListener("hashchange", () => notice.peek()?.address === location.hash || (notice.value = null));

export function goWithNotice(address: string, text: string): void {
  notice.value = text ? { address, text } : null;
  go(address);
}

export const caseLink = ({ queue, id }: Case): string => link(["cases", queue, id]);
export const isMine = ({ lease }: Case): boolean => !!lease && lease.reviewer === session.value?.name;
/** Returns whether a refusal means that the case is no longer as the page shows it. */
export const hasMoved = (failure: Failure): boolean => failure.problem.code === "VD0415";

// It stays until the node has responded, so that a second try gets the case of a lost response.
let requestId = newId();

/** Shows the case that the person holds, or else takes the next. Without one, it shows the queue. */
export async function takeNext(queue: string, before = "", isAfterReview = false): Promise<void> {
  try {
    // The person still holds the case of a waiting review, and must not get that one.
    if (!isAfterReview) await flush();
    const next = await post("/v1/cases:next", { queue, request_id: requestId, resume: !pending.peek() });
    requestId = newId();
    if (next.case) goWithNotice(caseLink(next.case), before);
    else goWithNotice(link(["cases", queue]), `${before} No case waits for you.`.trim());
  } catch (error) {
    if (!failureOf(error).isPassing) requestId = newId();
    goWithNotice(link(["cases", queue]), `${before} You did not get the next case. ${failureOf(error).message}`);
  }
}

/** Reads a duration as the node writes it, with one unit. */
const toMs = (duration: string): number => parseInt(duration) * (UNITS_MS[duration.replace(/^\d+/, "")] ?? 0);

/** Ends the lease by a verb of the case. */
export interface Finish {
  (verb: "resolve", body: Api["ResolveRequest"]): Promise<Case>;
  (verb: "escalate" | "release"): Promise<Case>;
}

/** Extends the person's lease while they use the page. A person who walks away loses it. */
export function useLease({ case: found, queue }: Api["CaseContext"], onLost: (failure: Failure) => void): Finish {
  const held = useRef({ id: found.lease?.id, extending: Promise.resolve(), isEnding: false }).current;
  useLayoutEffect(() => {
    if (!found.lease || !isMine(found)) return;
    held.id = found.lease.id;
    const thirdMs = toMs(queue.lease ?? "10m") / 3;
    // The browser's clock may be behind that of the leader.
    let dueAt = Math.min(Date.parse(found.lease.until) - 2 * thirdMs, Date.now() + thirdMs);
    const extend = (): void => {
      if (held.isEnding || Date.now() < dueAt) return;
      dueAt = Date.now() + thirdMs;
      held.extending = post("/v1/cases/{key}:take", {}, { key: found.id }).then(
        (taken) => void (held.id = taken.lease?.id),
        (error: unknown) => void (failureOf(error).isPassing || onLost(failureOf(error))),
      );
    };
    for (const name of ACTIVITY) addEventListener(name, extend, { passive: true });
    return () => ACTIVITY.forEach((name) => removeEventListener(name, extend));
  }, [found]);
  return async (verb: "resolve" | "escalate" | "release", body?: Api["ResolveRequest"]) => {
    // An extension that arrives after the verb would take the case again.
    held.isEnding = true;
    await held.extending;
    try {
      return await post(`/v1/cases/{key}:${verb}`, { ...body, lease: held.id }, { key: found.id });
    } catch (error) {
      held.isEnding = false;
      throw error;
    }
  };
}

const IDS_MAX = 100;

/** Returns the cases that have any of some decisions. */
export async function casesOf(ids: string[]): Promise<Case[]> {
  const found = new Map<number, Case>();
  for (let at = 0; at < ids.length; at += IDS_MAX)
    for (const one of (await get("/v1/cases", { decisions: ids.slice(at, at + IDS_MAX).join() })).cases)
      found.set(one.id, one);
  return [...found.values()];
}

const RESULTS: Record<Case["state"], string> = {
  open: "is open",
  resolved: "is resolved",
  second_review: "waits for a second reviewer",
  disputed: "is disputed, and waits for a final review",
};

/** Returns what a review has made of a case, as the end of a sentence. */
export const describeReview = ({ state }: Case, reason: string): string =>
  RESULTS[state] + (state === "resolved" ? ` as ${resolutionOf(reason)}` : "");

/** Returns the decisions of a case among some summaries, the largest amount first. */
export function paymentsOf(found: Case, summaries: Found[]): Found[] {
  const field = moneyField(flowOf(found.flow));
  const amount = (payment: Found): number => Number(payment.input?.[field]) || 0;
  const own = new Map(summaries.map((summary) => [summary.decision_id, summary]));
  return found.decisions.flatMap((id) => own.get(id) ?? []).sort((left, right) => amount(right) - amount(left));
}

/** Returns the sum of a case's payments in each of their currencies, or `undefined` if none has an amount. */
export function sumOf(found: Case, payments: Found[]): string | undefined {
  const flow = flowOf(found.flow);
  const field = moneyField(flow);
  const inputs = payments.map(({ input }) => input ?? {}).filter((input) => !isNaN(Number(input[field] ?? NaN)));
  if (!inputs.length) return undefined;

  const sums = groupBy(inputs, (input) => currencyOf(flow, input)).map(([, same]) => {
    const total = sum(same.map((input) => Number(input[field])));
    return amountOf(flow, { ...same[0], [field]: total });
  });
  return (payments.length < found.decisions.length ? "at least " : "") + sums.join(" and ");
}
