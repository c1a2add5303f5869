// A review waits here for a few seconds. The node cannot take one back: it labels, lists and calls webhooks.
import { signal } from "@preact/signals";
import { failureOf } from "./api";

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
/** The reviews that the node has not confirmed. They stay until the reviewer opens their cases. */
export const refused = signal<(Pending & { cause: string })[]>([]);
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
    (text) => (lastResult.value = text),
    (error: unknown) => (refused.value = [...refused.value, { ...review, cause: failureOf(error).message }]),
  );
  sending = Promise.all([sending, sent]).then(() => void unsent--);
  return sending;
}

export async function defer(review: Pending): Promise<void> {
  await flush();
  lastResult.value = "";
  pending.value = review;
  timer = setTimeout(() => void flush(), UNDO_MS);
}

addEventListener("beforeunload", (event) => {
  void flush();
  if (unsent || refused.peek().length) event.preventDefault();
});
// A phone may end a hidden tab without a word.
document.addEventListener("visibilitychange", () => document.hidden && void flush());
addEventListener("hashchange", () => (lastResult.value = ""));
