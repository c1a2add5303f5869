// A review waits here for a few seconds. Once it is sent, the application acts on it, and only a reopening corrects it.
import { signal } from "@preact/signals";
import { type Api, failureOf, get, session, unlessMissing } from "./api";
import { setTyped, typed } from "./typed";

export const UNDO_MS = 5_000;

export interface Pending {
  id: number;
  address: string;
  reason: string;
  /** Sends the review, and returns a sentence about its result. */
  send: () => Promise<string>;
}

export const pending = signal<Pending | null>(null);
export const lastResult = signal("");
/** A review that the node has not confirmed. It has no cause if its tab was closed. */
export type Unconfirmed = Pick<Pending, "id" | "address"> & { at: number; cause?: string; isRefused?: boolean };
export const unconfirmed = (): Unconfirmed[] => JSON.parse(typed("reviews") || "[]") as Unconfirmed[];

export function setUnconfirmed(id: number, review?: Unconfirmed): void {
  const all = [...unconfirmed().filter((it) => it.id !== id), ...(review ? [review] : [])];
  setTyped("reviews", all.length ? JSON.stringify(all) : "");
}

/** Asks what became of the reviews whose response never came. */
export async function confirmEarlier(): Promise<void> {
  for (const review of unconfirmed().filter(
    (it) => !unsent && !it.isRefused && it.id !== pending.peek()?.id && it.at < Date.now() - 2 * UNDO_MS,
  )) {
    const found = await get("/v1/cases/{key}", { key: review.id }).catch(unlessMissing);
    const isMe = (lease?: Api["Lease"] | null): boolean => lease?.reviewer === session.peek()?.name;
    // The first review is hidden while the second is due.
    const isDone =
      !found || found.reviews.some((it) => isMe(it.lease)) || (found.state === "second_review" && !isMe(found.lease));
    setUnconfirmed(review.id, isDone ? undefined : { ...review, cause: "The case does not have it.", isRefused: true });
  }
}

let timer = 0;
let sending = Promise.resolve();
let unsent = 0;

export function takeBack(): Pending | null {
  const review = pending.peek();
  clearTimeout(timer);
  pending.value = null;
  return review;
}

/** Sends the waiting review, and waits until none is on its way. */
export function flush(): Promise<void> {
  const review = takeBack();
  if (!review) return sending;
  unsent++;
  const sent = review.send().then(
    (text) => {
      lastResult.value = text;
      setUnconfirmed(review.id);
    },
    (error: unknown) =>
      session.peek() &&
      setUnconfirmed(review.id, {
        ...review,
        at: Date.now() - UNDO_MS,
        cause: failureOf(error).message,
        isRefused: !failureOf(error).isPassing,
      }),
  );
  sending = Promise.all([sending, sent]).then(() => void unsent--);
  return sending;
}

export async function defer(review: Pending): Promise<void> {
  await flush();
  lastResult.value = "";
  pending.value = review;
  setUnconfirmed(review.id, { ...review, at: Date.now() });
  timer = setTimeout(() => void flush(), UNDO_MS);
}

addEventListener("beforeunload", (event) => {
  void flush();
  if (unsent) event.preventDefault();
});
// A phone may end a hidden tab without a word.
document.addEventListener("visibilitychange", () => document.hidden && void flush());
addEventListener("hashchange", () => (lastResult.value = ""));
