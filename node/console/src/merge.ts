// The merge of two people's changes of one object. Neither is ever dropped.
import { applyPatch, structuredPatch } from "diff";
import type { Fields } from "./api";

const CONFLICT = Symbol();
const isSame = (left: unknown, right: unknown): boolean => JSON.stringify(left) === JSON.stringify(right);
const isMap = (value: unknown): value is Fields =>
  !!value && typeof value === "object" && !Array.isArray(value) && !("rawJSON" in value);

/** Returns the entries of a list by value, or rules by id. Other arrays have no such form. */
function byKey(items: unknown): Fields | undefined {
  if (!Array.isArray(items) || !items.every((it) => isMap(it) && (it.value ?? it.id) != null)) return undefined;
  // An object would sort keys that are numbers.
  const map = Object.fromEntries(items.map((it: Fields) => [`#${String(it.value ?? it.id)}`, it]));
  return Object.keys(map).length === items.length ? map : undefined;
}

function mergeMaps(before: Fields, mine: Fields, theirs: Fields): Fields | typeof CONFLICT {
  const pairs = Object.keys({ ...theirs, ...mine }).map((key) => [
    key,
    mergeValues(before[key], mine[key], theirs[key]),
  ]);
  return pairs.some(([, value]) => value === CONFLICT)
    ? CONFLICT
    : Object.fromEntries(pairs.filter(([, value]) => value !== undefined));
}

function mergeValues(before: unknown, mine: unknown, theirs: unknown): unknown {
  if (isSame(before, theirs) || isSame(mine, theirs)) return mine;
  if (isSame(before, mine)) return theirs;
  if (isMap(before) && isMap(mine) && isMap(theirs)) return mergeMaps(before, mine, theirs);
  const [old, own, other] = [before, mine, theirs].map(byKey);
  const merged = old && own && other ? mergeMaps(old, own, other) : CONFLICT;
  return merged === CONFLICT ? CONFLICT : Object.values(merged);
}

/** Applies a person's change to a newer version. Returns `undefined` if both changed the same place. */
export function merge<T>(before: T, mine: T, theirs: T): T | undefined {
  const merged = mergeValues(before, mine, theirs);
  if (merged !== CONFLICT) return merged as T;
  if (!before || typeof before !== "string" || typeof mine !== "string" || typeof theirs !== "string") return undefined;
  return (applyPatch(theirs, structuredPatch("", "", before, mine, "", "", { context: 2 })) || undefined) as
    T | undefined;
}
