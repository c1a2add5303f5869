// The parts of catalogue objects that pages read. The API describes their values as free JSON.
import { signal } from "@preact/signals";
import { type Fields, objects, session, type Stored } from "./api";

export interface Levels {
  medium: number;
  high: number;
  critical: number;
}
export interface FlowWindow {
  of: string;
  over: string;
  key: string | string[];
  value?: string;
  where?: string;
  delay?: string;
  flow?: string;
  description?: string;
}
export interface Flow {
  flow: string;
  mode?: "live" | "shadow";
  description?: string;
  unit?: string;
  label?: string;
  review?: { queue?: string; rescreen?: boolean; every?: string };
  fields: Record<string, { type: string; description?: string; indexed?: boolean; sensitive?: boolean; unit?: string }>;
  windows?: Record<string, FlowWindow>;
  features?: Fields;
  models?: Record<string, { reason?: string }>;
  rules?: string[];
  record?: string | { amount?: string; currency?: string };
  score?: { base?: number; levels?: Levels; outcomes?: Record<string, string> };
}
export interface Rule {
  id: string;
  description?: string;
  when?: string;
  table?: { name: string };
  then?: Fields;
}
export interface RuleSet {
  flow: string;
  description?: string;
  rules: Rule[];
}
export interface Prerequisite {
  flag: string;
  variant?: string;
  value?: unknown;
}
export interface ScheduleWindow {
  from?: string;
  until?: string;
  variant?: string;
  targeting?: unknown;
}
export type SegmentRule = Partial<Record<"any" | "all" | "none", string[]>>;
export interface Flag {
  state: string;
  variants: Fields;
  defaultVariant?: string | null;
  off?: string;
  killVariant?: string;
  regions?: string[];
  prerequisites?: Prerequisite[];
  segments?: string[] | SegmentRule;
  schedule?: ScheduleWindow[];
  targeting?: unknown;
  experiment?: string | { key: string };
  rollout?: { variant: string; percent: number; by?: string; regions?: string[] };
  metadata?: { description?: string };
}
export interface Table {
  columns: string[];
  rows: string[][];
}
export interface List {
  entries: Record<string, string>[];
  managed_by?: "folder" | "publisher" | "reviewers";
  published?: string;
}

const known = signal<Stored<Flow>[]>([]);
/** Returns a flow as the frame has last read it. */
export const flowOf = (name?: string): Flow | undefined => known.value.find((it) => it.name === name)?.body;
export const shadowFlows = (): string[] =>
  known.value.filter((flow) => flow.body.mode === "shadow").map((flow) => flow.name);

/** Returns the queue of a flow's cases. A flow that names none has one under its own name. */
export function queueOf(flow?: Flow): string | undefined {
  const named = flow?.review?.queue;
  return named === "none" ? undefined : (named ?? flow?.flow);
}

function keepsFiles({ unit, review, fields }: Flow): boolean {
  const hasParties = Object.values(fields).some((field) => field.type === "parties");
  return !!unit && (hasParties || !!review?.rescreen || !!review?.every);
}

/** Returns the flows in which the person may read a file for each unit. */
export const flowsWithFiles = (): string[] =>
  session.value?.reviews ? known.value.filter((flow) => keepsFiles(flow.body)).map((flow) => flow.name) : [];
export const indexedFields = (flow?: Flow): string[] =>
  Object.keys(flow?.fields ?? {}).filter((name) => flow?.fields[name]?.indexed);

/** Returns the flows that the key may read. Those with a label come first, because they have most to show. */
export async function flows(): Promise<Stored<Flow>[]> {
  const own = session.peek()?.flows;
  const all = (await objects<Flow>("flow")).filter((flow) => !own || own.includes(flow.name));
  known.value = all;
  return all.sort((left, right) => Number(!left.body.label) - Number(!right.body.label));
}

/** Returns the id that decisions give a rule: `SET/ID` if another set of the flow has the same id. */
export function ruleId(flow: Flow, sets: Stored<RuleSet>[], set: string, id: string): string {
  const others = sets.filter((it) => it.name !== set && flow.rules?.includes(it.name));
  return others.some((it) => it.body.rules.some((rule) => rule.id === id)) ? `${set}/${id}` : id;
}

export function moneyField(flow?: Flow): string {
  const numbers = Object.entries(flow?.fields ?? {}).filter(
    ([, field]) => !field.sensitive && ["int", "decimal", "float"].includes(field.type),
  );
  const usual = numbers.find(([name]) => name === "amount") ?? numbers.find(([, field]) => field.unit === "money");
  return (typeof flow?.record === "object" && flow.record.amount) || (usual?.[0] ?? "amount");
}

/** Returns why a flow's sums of money or of fraud are zero whatever happens. */
export function blindSpots({ name, body }: Stored<Flow>): string[] {
  const notes = [];
  if (!(moneyField(body) in body.fields))
    notes.push(
      `No money is counted, because ${name} has no field "amount". Name its field in the flow: record: { mode: async, amount: FIELD }.`,
    );
  if (!body.label) notes.push(`No fraud is counted, because ${name} names no label.`);
  return notes;
}

/** A key, a person's session, or a group of the identity provider. */
export interface Key {
  role: string;
  hash?: string;
  person?: string;
  group?: string;
  flows?: string[] | null;
  expires?: string;
  drafts?: boolean;
  cases?: boolean;
  sensitive?: boolean;
  labels?: boolean;
  backups?: boolean;
}

export const isSession = ({ kind, name }: { kind: string; name: string }): boolean =>
  kind === "key" && /^session\.\w{24}$/.test(name);
