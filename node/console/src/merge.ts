// The merge of two people's changes of one object. Neither is ever dropped.
import { diffLines } from "diff";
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

/** A text in place of some characters of the original. */
interface Splice {
  from: number;
  to: number;
  text: string;
}

function splicesOf(before: string, after: string): Splice[] {
  const splices: Splice[] = [];
  let at = 0;
  for (const { added, removed, value } of diffLines(before, after)) {
    const from = at;
    if (!added) at += value.length;
    if (!added && !removed) continue;
    const earlier = splices.at(-1)?.to === from ? splices.pop() : undefined;
    splices.push({ from: earlier?.from ?? from, to: at, text: (earlier?.text ?? "") + (added ? value : "") });
  }
  return splices;
}

function mergeLines(before: string, mine: string, theirs: string): string | undefined {
  const indent = (it: Splice): number => /^ *(?=\S)/m.exec(it.text)?.[0].length ?? 0;
  const all = [...splicesOf(before, theirs), ...splicesOf(before, mine)];
  // Of two insertions at one place, the deeper one continues the item above.
  all.sort((left, right) => left.from - right.from || left.to - right.to || indent(right) - indent(left));
  let merged = "";
  let last: Splice | undefined;
  for (const splice of all) {
    if (isSame(splice, last)) continue;
    // A line beside a deletion may belong to the deleted item.
    if (last && (splice.from < last.to || (splice.from === last.to && !(last.text && splice.text)))) return undefined;
    merged += before.slice(last?.to, splice.from) + splice.text;
    last = splice;
  }
  return merged + before.slice(last?.to);
}

/** Applies a person's change to a newer version. Returns `undefined` if both changed the same place. */
export function merge<T>(before: T, mine: T, theirs: T): T | undefined {
  const merged = mergeValues(before, mine, theirs);
  if (merged !== CONFLICT) return merged as T;
  if (!before || typeof before !== "string" || typeof mine !== "string" || typeof theirs !== "string") return undefined;
  return mergeLines(before, mine, theirs) as T | undefined;
}
