// The kinds of objects as the node describes them. So a new kind needs no change of the console.
import { signal } from "@preact/signals";
import { type Api, get } from "./api";

type Description = Api["KindDescription"];

/** All kinds. The frame loads them before it shows a page. */
export const kinds = signal<Description[]>([]);

export async function loadKinds(): Promise<Description[]> {
  if (!kinds.peek().length) kinds.value = (await get("/v1/kinds")).kinds;
  return kinds.peek();
}

export const findKind = (kind: string): Description | undefined => kinds.value.find((it) => it.kind === kind);

/** Returns the kinds that have a tab on the page of rules, in the order of the tabs. */
export const kindsWithTab = (): Description[] =>
  kinds.value.filter((it) => it.tab != null).sort((left, right) => (left.tab ?? 0) - (right.tab ?? 0));

/** Returns whether the editor of objects opens a kind. */
export const hasEditor = (kind: string): boolean => findKind(kind)?.first_text != null;

export const isEditedAsText = (kind: string): boolean => hasEditor(kind) && findKind(kind)?.format === "yaml";

/** Returns whether a draft holds the value of such an object. Flags have an editor of their own. */
export const isEditedAsValue = (kind: string): boolean => kind === "flag" || (hasEditor(kind) && !isEditedAsText(kind));
