// Addresses of views. They are in the fragment, so no proxy logs the unit or the filter in one.
import { signal } from "@preact/signals";
import { type Kind, type Query, withQuery } from "./api";
import { hasEditor } from "./kinds";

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

/** The kinds that have pages of their own, with the addresses of these. */
export const OWN_PAGES: Partial<Record<Kind, string>> = {
  model: "models",
  flag: "flags",
  experiment: "experiments",
  rollout: "rollouts",
  draft: "drafts",
};

/** Returns the address at which a person sees an object. */
export function objectLink(kind: string, name: string, query: Query = {}): string {
  const page = OWN_PAGES[kind === "rollout_state" ? "rollout" : (kind as Kind)];
  if (page) return link([page, name]);
  return hasEditor(kind) ? link(["rules", kind, name], query) : link(["history"], { kind, name });
}

/** Returns the address of a merchant's page. It names the flow, because a file can outlive the records. */
export const fileLink = (flow: string, unit: string): string => link(["units", unit], { flow });

/** Returns the address of a rule, or of a new one. */
export const ruleLink = (flow: string, set?: string, id?: string): string =>
  link(set && id ? ["rule", set, id, flow] : ["rule", flow]);
