// Places in YAML, and edits that leave every other character as it is.
import { Document, isMap, isNode, isPair, isScalar, isSeq, type Node, parseDocument, visit } from "yaml";

/** Returns the deepest node on a path such as `rules[0].when`. Keys may hold dots. */
function find(node: unknown, path: string): Node | undefined {
  if (!isNode(node)) return undefined;
  const rest = path.replace(/^\./, "");
  const position = /^\[(\d+)]/.exec(rest);
  if (position && isSeq(node)) return find(node.items[Number(position[1])], rest.slice(position[0].length)) ?? node;
  for (const { key, value } of isMap(node) ? node.items : []) {
    const name = String(isScalar(key) ? key.value : "");
    if (rest.startsWith(name) && /^($|[.[])/.test(rest.slice(name.length)))
      return find(value, rest.slice(name.length)) ?? node;
  }
  return node;
}

export interface Place {
  path: string;
  message: string;
  line?: number | null;
  column?: number | null;
}

/** Returns a function that finds the characters to mark for a remark of the node. */
export function locator(text: string): (place: Place) => [from: number, to: number] {
  const root = parseDocument(text).contents;
  return ({ path, message, line, column }) => {
    const node = path ? find(root, path) : undefined;
    const lineStart = text.split("\n", (line ?? 1) - 1).reduce((length, above) => length + above.length + 1, 0);
    let from = Math.min(text.length, node?.range?.[0] ?? lineStart + (column ?? 1) - 1);
    const inside = /^column (\d+):/.exec(message);
    if (inside && isScalar(node) && node.range) {
      // Quotes, escapes and folded lines only add characters, so the value's own appear in their order.
      if (/[>|]/.test(text[from] ?? "")) from = text.indexOf("\n", from);
      const sought = [...String(node.value)].slice(0, Number(inside[1])).filter((character) => character.trim());
      let next = from;
      for (const character of sought) {
        const found = text.indexOf(character, next);
        if (found < 0 || found >= node.range[1]) break;
        [from, next] = [found, found + character.length];
      }
    }
    const marked = (inside ? /^("[^"\n]*"|[\w.]+|.)/ : /^.*/).exec(text.slice(from, node?.range?.[1]));
    return [from, from + (marked?.[0].length ?? 0)];
  };
}

function root(text: string): unknown {
  const document = parseDocument(text);
  if (document.errors.length)
    throw new Error("Your edit of this file is no valid YAML: correct it in the editor first.");
  return document.contents;
}

export const readYaml = (text: string): unknown => {
  const document = parseDocument(text);
  return document.errors.length ? null : document.toJS();
};

/** Writes a value with its nested parts on one line each. */
export function writeYaml(value: unknown): string {
  const exact = (_: unknown, part: unknown): unknown =>
    part && typeof part === "object" && "rawJSON" in part ? String(part.rawJSON) : part;
  const document = new Document(value, exact);
  visit(document, {
    Collection(_, node, above) {
      const isListOfTests = isSeq(node) && above.length === 3 && node.items.some(isMap);
      node.flow = above.length > 1 && !isListOfTests;
    },
  });
  return document.toString({ lineWidth: 0 });
}

/** Adds an item to the list under a key at the top. */
export function append(text: string, key: string, item: unknown): string {
  const top = root(text);
  const list = isMap(top) ? top.get(key, true) : undefined;
  const lines = (indent: string): string =>
    writeYaml(item)
      .replace(/^(?=.)/gm, `${indent}  `)
      .replace(`${indent}  `, `${indent}- `);
  const withEnd = (part: string): string => (part.endsWith("\n") ? part : `${part}\n`);
  const added = (part: string): string => (text.includes("\r\n") ? part.replaceAll("\n", "\r\n") : part);
  if (!isSeq(list) || !list.range) return withEnd(text) + added(`${key}:\n${lines("  ")}`);
  const [start, end] = list.range;
  if (list.flow && !list.items.length)
    return text.slice(0, start).trimEnd() + added(`\n${lines("  ").trimEnd()}`) + text.slice(end);
  if (list.flow)
    return `${text
      .slice(0, end - 1)
      .trimEnd()
      .replace(/,$/, "")}, ${JSON.stringify(item)}${text.slice(end - 1)}`;
  const indent = text.slice(text.lastIndexOf("\n", start) + 1, start);
  return withEnd(text.slice(0, end)) + added(`\n${lines(indent)}`) + text.slice(end);
}

/** Replaces the single value at a path, which must be written out in the text. */
export function setScalar(text: string, path: string, value: number): string {
  const node = find(root(text), path);
  if (!isScalar(node) || !node.range) throw new Error(`The file does not state ${path}: add it in the editor.`);
  return text.slice(0, node.range[0]) + String(value) + text.slice(node.range[1]);
}

/** Sets one key of the map at a path. */
export function setInMap(text: string, path: string, key: string, value: unknown): string {
  const map = find(root(text), path);
  if (!isMap(map) || !map.range) throw new Error(`The file does not state ${path}: change it in the editor.`);
  // The flow style would put quotes around each text with a comma.
  const collectionStyle = typeof value === "string" ? "any" : "flow";
  const style = { lineWidth: 0, collectionStyle, blockQuote: false, doubleQuotedAsJSON: true } as const;
  const needsQuotes = typeof value === "string" && ((map.flow && /\W/.test(value)) || value.includes("\n"));
  const written = needsQuotes ? JSON.stringify(value) : new Document(value).toString(style).trim();
  const old = map.get(key, true) as Node | undefined;
  if (old?.range) {
    const [from, to] = old.range;
    return text.slice(0, from) + written + text.slice(from + text.slice(from, to).trimEnd().length);
  }
  if (!map.items.length) return `${text.slice(0, map.range[0])}{ ${key}: ${written} }${text.slice(map.range[1])}`;
  const at = (map.items.at(-1)?.key as Node).range?.[0] ?? 0;
  const indent = " ".repeat(at - text.lastIndexOf("\n", at) - 1);
  return `${text.slice(0, at)}${key}: ${written}${map.flow ? ", " : (text.includes("\r\n") ? "\r\n" : "\n") + indent}${text.slice(at)}`;
}

/** Returns where the last value of an item ends. The range of a block may also cover the comments after it. */
function endOf(text: string, item: unknown): number {
  if (isPair(item)) return endOf(text, item.value ?? item.key);
  if ((isMap(item) || isSeq(item)) && !item.flow) return endOf(text, item.items.at(-1));
  return text.slice(0, (item as Node).range?.[1]).trimEnd().length;
}

/** Removes a key from the map at a path, or a position from the list there. Comments on other lines stay. */
export function removeFrom(text: string, path: string, key: string | number): string {
  const parent = find(root(text), path);
  if (!isMap(parent) && !isSeq(parent)) throw new Error(`The file does not state ${path}: change it in the editor.`);
  const items: unknown[] = parent.items;
  const item = isSeq(parent) ? items[Number(key)] : parent.items.find((pair) => String(pair.key) === key);
  if (!item) return text;

  const start = ((isPair(item) ? item.key : item) as Node).range?.[0] ?? 0;
  const end = endOf(text, item);
  if (parent.flow) {
    const comma = /^\s*,[ \t]*/.exec(text.slice(end));
    if (comma) return text.slice(0, start) + text.slice(end + comma[0].length);
    return text.slice(0, start).replace(/,[ \t]*$/, "") + text.slice(end);
  }

  const first = isSeq(parent) ? text.lastIndexOf("-", start - 1) : start;
  const lineStart = text.lastIndexOf("\n", first) + 1;
  const lineEnd = end + (/^[^\r\n]*/.exec(text.slice(end))?.[0].length ?? 0);
  // An empty block would be read as a missing value.
  if (items.length === 1) return `${text.slice(0, first)}  ${isSeq(parent) ? "[]" : "{}"}${text.slice(lineEnd)}`;
  // The first key of a list's item shares its line with the dash.
  if (text.slice(lineStart, first).trim()) return text.slice(0, first) + text.slice(lineEnd).trimStart();

  const above = text.slice(0, lineStart);
  const lineBreaks = /\n\r?\n$/.test(above) ? /^(\r?\n){1,2}/ : /^\r?\n/;
  return above + text.slice(lineEnd).replace(lineBreaks, "");
}
