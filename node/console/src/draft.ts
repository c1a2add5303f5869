// A person's edits. They stay in this browser until they are published, or saved as a draft.
import { effect, signal } from "@preact/signals";
import { type Api, type Fields, file, type Kind, object, parse, post, session, unlessMissing } from "./api";
import { isEditedAsValue } from "./kinds";
import { type Loaded, useLoad } from "./load";
import type { List, Table } from "./objects";

/** The YAML of an object, or the value of one that has none. */
export type Content = string | Fields;
export interface Original {
  kind: Kind;
  name: string;
  revision: number;
  before: Content;
}
export interface Edit extends Original {
  after: Content;
  /** The saved draft from which the edit came. */
  origin?: { name: string; why: string; content?: string };
}

export const draft = signal<Edit[]>([]);
/** Whether the browser has room for the draft. */
export const isKept = signal(true);

export function readDraft(text: string): Edit[] {
  const edits = parse(text);
  const isEdit = (edit?: Partial<Edit>): boolean =>
    typeof edit?.kind === "string" && typeof edit.name === "string" && edit.after != null && edit.before != null;
  if (!Array.isArray(edits) || !edits.every(isEdit)) throw new Error("This file has no edits of the console.");
  return edits as Edit[];
}

const place = (): string => `verdict.draft.${location.pathname.replace(/\/$/, "")}.${session.value?.name ?? ""}`;

function restore(): void {
  const name = place();
  try {
    draft.value = readDraft(localStorage.getItem(name) ?? "[]");
  } catch {
    draft.value = [];
  }
}
let owner = "";
effect(() => {
  if (place() !== owner) restore();
  owner = place();
});
addEventListener("storage", (event) => event.key === place() && restore());
addEventListener("beforeunload", (event) => isKept.value || event.preventDefault());

export function setDraft(edits: Edit[]): void {
  draft.value = edits;
  try {
    localStorage.setItem(place(), JSON.stringify(edits));
    isKept.value = true;
  } catch {
    isKept.value = false;
  }
}

export const findEdit = (kind: Kind, name: string): Edit | undefined =>
  draft.value.find((edit) => edit.kind === kind && edit.name === name);

/** Puts an edit into the draft. One that equals its original leaves the draft. */
export function setEdit(original: Original, after: Content): void {
  const others = draft.value.filter((edit) => edit.kind !== original.kind || edit.name !== original.name);
  const isSame = after === original.before || JSON.stringify(after) === JSON.stringify(original.before);
  setDraft(isSame ? others : [...others, { ...original, after }]);
}

/** Reads an object from the node. One that does not exist has the revision 0. */
export async function readOriginal(kind: Kind, name: string, at?: number): Promise<Original> {
  if (isEditedAsValue(kind)) {
    const found = await object<Fields>(kind, name, at).catch(unlessMissing);
    return { kind, name, revision: found?.revision ?? 0, before: found?.body ?? {} };
  }
  const found = await file(kind, name, at).catch(unlessMissing);
  return { kind, name, revision: found?.revision ?? 0, before: found?.text ?? "" };
}

/** Changes the YAML of an object in the draft. */
export async function editText(kind: Kind, name: string, change: (text: string) => string): Promise<void> {
  const edit = findEdit(kind, name);
  const original = edit ?? (await readOriginal(kind, name));
  setEdit(original, change(asText(kind, edit?.after ?? original.before)));
}

export function check(edits: Edit[]): Promise<Api["DraftCheck"]> {
  const describe = ({ kind, name, revision, after }: Edit): Api["DraftObject"] => ({
    kind,
    name,
    revision,
    ...(typeof after === "string" ? { text: after } : { body: after }),
  });
  return post("/v1/checks", { objects: edits.map(describe) });
}

/** Checks the draft while a person types. An object that is only shown gets its findings too. */
export function useCheck(shown?: Original): Loaded<Api["DraftCheck"] | null> {
  const isBeside = shown && shown.revision > 0 && !findEdit(shown.kind, shown.name);
  const edits = isBeside ? [...draft.value, { ...shown, after: shown.before }] : draft.value;
  return useLoad(async () => (edits.length ? check(edits) : null), [draft.value, shown?.revision], {
    delayMs: 250,
    keeps: true,
  });
}

/** Returns a line for each value, with its place. A text has quotes only if it could be taken for something else. */
function toLines(value: unknown, place: string[]): string[] {
  const parts = value && typeof value === "object" && !("rawJSON" in value) ? Object.entries(value) : [];
  const isRow = Array.isArray(value) && value.every((it) => typeof it !== "object");
  if (parts.length && !isRow) {
    const nameOf = (key: string, part: Fields | null): string =>
      Array.isArray(value) ? String(part?.id ?? part?.name ?? Number(key) + 1) : key;
    return parts.flatMap(([key, part]) => toLines(part, [...place, nameOf(key, part as Fields)]));
  }
  const isPlain = typeof value === "string" && /^[\p{L}(!].*\S$/u.test(value) && !/^(true|false|null)$/.test(value);
  return [`${place.join(" › ")}${place.length ? ": " : ""}${isPlain ? value : JSON.stringify(value)}`];
}

/** Returns an object as lines, for a difference. */
export function asText(kind: string, content: unknown): string {
  if (content == null || typeof content === "string") return content ?? "";
  if (kind === "source") return (content as { text: string }).text;
  const { entries, columns, rows, ...rest } = content as Partial<List & Table>;
  const lines = kind === "list" ? entries : kind === "table" && columns ? [columns, ...(rows ?? [])] : undefined;
  const others = lines ? rest : content;
  const head = Object.keys(others).length ? toLines(others, []) : [];
  return [...head, ...(lines ?? []).map((line) => toLines(line, []).join(", "))].map((line) => `${line}\n`).join("");
}
