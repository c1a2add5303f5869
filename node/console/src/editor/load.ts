// The editor's file, loaded on demand, and the words that it completes.
import { objects, ROOT } from "../api";
import { findEdit } from "../draft";
import type { Flow } from "../objects";
import type * as Module from "./editor";

export const loadEditor = (): Promise<typeof Module> => import(new URL("ui/editor.js", ROOT).href);

const CALLS = [
  'window_count("24h", key)',
  'window_sum("24h", key, field)',
  'window_mean("24h", key, field)',
  'window_min("24h", key, field)',
  'window_max("24h", key, field)',
  'window_distinct("24h", key, field)',
  'window_last("30d", key, field)',
  'window_stddev("30d", key, field)',
  'window_since_last("30d", key)',
  'listed("list", field)',
  'keywords("list", field)',
  'name_match("list", field)',
  'lookup("table", "column", key)',
  "network(ip)",
  "email_domain(email)",
  "converted(amount)",
  "substring(text, 0, 6)",
  "has(field)",
  "size(text)",
  "contains(text, part)",
  "int(x)",
  "decimal(x)",
  "double(x)",
  "abs(x)",
  "min(a, b)",
  "max(a, b)",
  "log(x)",
  "distance_km(lat, lon, lat2, lon2)",
  'duration("24h")',
  'timestamp("2026-01-31T12:00:00Z")',
];

/** Returns what an expression of a flow can name, as the draft has that flow. */
export async function vocabulary(name: string): Promise<Module.Word[]> {
  const [editor, flows, lists, tables] = await Promise.all([
    loadEditor(),
    objects<Flow>("flow"),
    objects("list", false),
    objects("table", false),
  ]);
  const edited = findEdit("flow", name)?.after;
  const flow =
    (typeof edited === "string" && (editor.readYaml(edited) as Partial<Flow> | null)) ||
    flows.find((it) => it.name === name)?.body;
  const named = (prefix: string, entries?: object): Module.Word[] =>
    Object.keys(entries ?? {}).map((key) => ({ label: `${prefix}.${key}` }));
  return [
    ...Object.entries(flow?.fields ?? {}).map(([label, field]) => ({ label, detail: String(field?.type ?? "") })),
    ...named("windows", flow?.windows),
    ...named("features", flow?.features),
    ...named("scores", flow?.models),
    { label: "as_of", detail: "time" },
    ...CALLS.map((call) => ({ label: call.slice(0, call.indexOf("(")), detail: call.slice(call.indexOf("(")) })),
    ...[...lists, ...tables].map(({ name, kind }) => ({ label: name, detail: kind, isQuoted: true })),
  ];
}
