// Addresses of views. They are in the fragment, so no proxy logs the unit or the filter in one.
import { signal } from "@preact/signals";
import { type Query, withQuery } from "./api";

export interface Route {
  parts: string[];
  query: Record<string, string>;
}

function decode(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

function read(): Route {
  const [address = "", query = ""] = location.hash.slice(1).split("?");
  return { parts: address.split("/").slice(1).map(decode), query: Object.fromEntries(new URLSearchParams(query)) };
}

export const route = signal(read());
addEventListener("hashchange", () => (route.value = read()));

export function link(parts: (string | number)[], query: Query = {}): string {
  return withQuery(`#/${parts.map(encodeURIComponent).join("/")}`, query);
}

/** Returns the address of this view with other parameters. */
export function here(query: Query): string {
  return link(route.value.parts, { ...route.value.query, ...query });
}

export function go(address: string): void {
  location.hash = address;
}

const PAGES: Record<string, string> = {
  draft: "drafts",
  flag: "flags",
  model: "models",
  experiment: "experiments",
  rollout: "rollouts",
  rollout_state: "rollouts",
};
const EDITED = [
  "flow",
  "rule_set",
  "list",
  "table",
  "label",
  "metric",
  "segment",
  "alias",
  "monitor",
  "suite",
  "trigger",
  "learning",
  "queue",
  "guard",
];

/** Returns the address at which a person sees an object. */
export function objectLink(kind: string, name: string, query: Query = {}): string {
  const page = PAGES[kind];
  if (page) return link([page, name]);
  return EDITED.includes(kind) ? link(["rules", kind, name], query) : link(["history"], { kind, name });
}
