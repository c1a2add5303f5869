// The translation of the rule form into edits of YAML. Each edit changes only its own characters, so comments stay.
import type { Api, Fields, Kind } from "./api";
import { asText, check, type Edit, readOriginal } from "./draft";
import { loadEditor } from "./editor/load";
import type { Flow, FlowWindow, Rule } from "./objects";

/** The condition of a disabled rule, around its own. A table needs no condition of its own. */
const DISABLED = /^false(?: && \(([^]*)\))?$/;
/** The form's choice of outcome that overrides other rules. */
export const ALLOW = "allow";
/** The node may report failed tests in parts, so the search for a draft without them repeats. */
const CHECKS_MAX = 4;

export type Test = Partial<Record<"given" | "input" | "windows" | "facts" | "expect", Fields>> & {
  description?: string;
};
export type FullRule = Rule & { tests?: Test[] };
export interface Recipe {
  topic: string;
  title: string;
  pattern: string;
  tuning: string;
  rule: FullRule;
  fields: Flow["fields"];
  windows: Record<string, FlowWindow>;
  lists: string[];
}

export type Parts = Record<"id" | "set" | "description" | "when" | "points" | "outcome" | "state", string>;
/** A test, identified by its content, because other people's changes can move it. */
interface TestReference {
  kind: Kind;
  name: string;
  rule?: string;
  test: Test;
}
/** A test with its new content. `null` removes the test. */
export type TestFix = TestReference & { after: Test | null };
export type BrokenTest = TestReference & { messages: string[] };
/** A recipe, with the flow's name for each of its fields. */
export interface RecipeUse {
  recipe: Recipe;
  names: Record<string, string>;
}
export interface RuleChange {
  flow: string;
  parts: Parts;
  /** The rule as it is served. A new rule has none. */
  served?: Parts;
  use?: RecipeUse;
  fixes: TestFix[];
}
export interface Reviewed {
  /** The changes to publish; empty while anything fails. */
  changes: Api["ObjectChange"][];
  /** The changes without the broken tests, for the backtest. */
  preview: Api["ObjectChange"][];
  faults: Api["DraftRemark"][];
  findings: Api["DraftRemark"][];
  broken: BrokenTest[];
}

type Yaml = Awaited<ReturnType<typeof loadEditor>>;
type Tested = { rules?: FullRule[]; tests?: Test[] } | null;

export const isDisabled = (rule: Rule): boolean => DISABLED.test(rule.when?.trim() ?? "");

function disable(condition: string): string {
  if (!condition) return "false";
  // A comment at the end would swallow the parenthesis.
  return `false && (${condition}${condition.includes("//") ? "\n" : ""})`;
}

export const toParts = (set: string, rule?: FullRule): Parts => ({
  set,
  id: rule?.id ?? "",
  description: rule?.description ?? "",
  when: rule?.when?.trim().replace(DISABLED, "$1").trim() ?? "",
  points: String(rule?.then?.points ?? ""),
  outcome: rule?.then?.allow ? ALLOW : rule ? String(rule.then?.outcome ?? "") : "review",
  state: rule && isDisabled(rule) ? "disabled" : "enabled",
});

/** Replaces the names of fields in an expression, and leaves its strings alone. */
export const renameFields = (expression: string, names: Record<string, string>): string =>
  expression.replace(/"[^"]*"|'[^']*'|`[^`]*`|[\w.]+/g, (token) => {
    const name = Object.hasOwn(names, token) ? (names[token] ?? token) : token;
    return name === token || /^[a-z_]\w*$/i.test(name) ? name : `\`${name}\``;
  });

/** Returns the keys of `then` that differ from the served rule. `undefined` removes a key. */
function changedEffect(parts: Parts, served?: Parts): Fields {
  const effect: Fields = {};
  if (parts.points !== served?.points) effect.points = Number(parts.points) || undefined;
  if (parts.outcome === served?.outcome) return effect;

  // `allow` lifts only the outcomes of rules. The cap keeps the score from declining as well.
  if (parts.outcome === ALLOW) return { ...effect, outcome: undefined, allow: true, cap: 0 };
  const withoutAllow = served?.outcome === ALLOW ? { allow: undefined, cap: undefined } : {};
  return { ...effect, ...withoutAllow, outcome: parts.outcome || undefined };
}

function setKeys(yaml: Yaml, text: string, path: string, values: Fields): string {
  // Removals come last, so that the map is never empty in between.
  const entries = Object.entries(values);
  for (const [key, value] of entries) if (value !== undefined) text = yaml.setInMap(text, path, key, value);
  for (const [key, value] of entries) if (value === undefined) text = yaml.removeFrom(text, path, key);
  return text;
}

function recipeTests({ recipe, names }: RecipeUse): Test[] | undefined {
  const renameKeys = (values: Fields | undefined, rename: (key: string) => string): Fields | undefined =>
    values && Object.fromEntries(Object.entries(values).map(([key, value]) => [rename(key), value]));

  return recipe.rule.tests?.map((test) => ({
    given: renameKeys(test.given, (field) => names[field] ?? field),
    windows: renameKeys(test.windows, (call) => renameFields(call, names)),
    expect: test.expect,
  }));
}

function editRuleSet(yaml: Yaml, text: string, { parts, served, use }: RuleChange): string {
  const when = parts.when.trim();
  const effect = changedEffect(parts, served);
  if (!served) {
    const id = parts.id || "unnamed_rule";
    const description = parts.description || undefined;
    return yaml.append(text, "rules", { id, description, when, then: effect, tests: use && recipeTests(use) });
  }

  const rules = (yaml.readYaml(text) as Tested)?.rules ?? [];
  const position = rules.findIndex((rule) => rule.id === parts.id);
  if (position < 0) throw new Error("Somebody has removed this rule.");
  if (parts.state === "deleted") return yaml.removeFrom(text, "rules", position);

  const path = `rules[${position}]`;
  const changed: Fields = {};
  if (parts.when !== served.when || parts.state !== served.state)
    changed.when = parts.state === "disabled" ? disable(when) : when || undefined;
  if (parts.description !== served.description) changed.description = parts.description;

  if (rules[position]?.then) text = setKeys(yaml, text, `${path}.then`, effect);
  else if (Object.keys(effect).length) changed.then = effect;
  return setKeys(yaml, text, path, changed);
}

/** Adds the recipe's fields and windows that the flow lacks. */
function editFlow(yaml: Yaml, text: string, { recipe, names }: RecipeUse): string {
  const flow = yaml.readYaml(text) as Flow | null;
  for (const [name, field] of Object.entries(recipe.fields)) {
    const own = names[name] ?? name;
    if (!flow?.fields[own]) text = yaml.setInMap(text, "fields", own, field);
  }

  const windows = Object.entries(recipe.windows)
    .filter(([name]) => !flow?.windows?.[name])
    .map(([name, window]): [string, FlowWindow] => [name, { ...window, key: names[String(window.key)] ?? window.key }]);
  if (!windows.length) return text;
  const added = Object.fromEntries(windows);
  return flow?.windows ? setKeys(yaml, text, "windows", added) : yaml.setInMap(text, "", "windows", added);
}

function fixTest(yaml: Yaml, text: string, { rule, test, after }: TestFix): string {
  const file = yaml.readYaml(text) as Tested;
  const rulePosition = file?.rules?.findIndex(({ id }) => id === rule) ?? -1;
  const tests = (rule ? file?.rules?.[rulePosition]?.tests : file?.tests) ?? [];
  const position = tests.findIndex((candidate) => JSON.stringify(candidate) === JSON.stringify(test));
  // Somebody else has changed the test. The next check shows whether it still fails.
  if (position < 0) return text;

  const path = rule ? `rules[${rulePosition}].tests` : "tests";
  if (!after) return yaml.removeFrom(text, path, position);

  for (const section of ["given", "input", "windows", "facts", "expect"] as const) {
    const keys = Object.keys({ ...test[section], ...after[section] });
    const changed = keys.filter(
      (key) => JSON.stringify(test[section]?.[key]) !== JSON.stringify(after[section]?.[key]),
    );
    const values = Object.fromEntries(changed.map((key) => [key, after[section]?.[key]]));
    text = setKeys(yaml, text, `${path}[${position}].${section}`, values);
  }
  return text;
}

/** Applies a change on top of some edits, or of the newest texts, so that other people's changes stay. */
export async function toEdits(change: RuleChange, earlier: Edit[] = []): Promise<Edit[]> {
  const yaml = await loadEditor();
  const edits = [...earlier];
  const open = async (kind: Kind, name: string): Promise<Edit> => {
    const position = edits.findIndex((edit) => edit.kind === kind && edit.name === name);
    const original = edits[position] ?? (await readOriginal(kind, name));
    const edit = { after: original.before, ...original };
    edits[position < 0 ? edits.length : position] = edit;
    return edit;
  };
  const rewrite = async (kind: Kind, name: string, write: (text: string) => string): Promise<void> => {
    const edit = await open(kind, name);
    edit.after = write(asText(kind, edit.after));
  };
  const createList = async (name: string): Promise<void> => {
    const edit = await open("list", name);
    if (edit.revision === 0 && edit.after === edit.before) edit.after = { entries: [] };
  };

  const { parts, use } = change;
  await rewrite("rule_set", parts.set, (text) => editRuleSet(yaml, text, change));
  if (use) await rewrite("flow", change.flow, (text) => editFlow(yaml, text, use));
  for (const list of use?.recipe.lists ?? []) if (parts.when.includes(`"${list}"`)) await createList(list);
  for (const fix of change.fixes) await rewrite(fix.kind, fix.name, (text) => fixTest(yaml, text, fix));

  return edits.filter((edit) => edit.after !== edit.before);
}

const TEST_PATH = /^(?:rules\[(\d+)]\.)?tests\[(\d+)]/;
const isOfTest = ({ object, path }: Api["DraftRemark"]): boolean =>
  ["flow", "rule_set"].includes(object?.kind ?? "") && TEST_PATH.test(path);

async function findBroken(edits: Edit[], faults: Api["DraftRemark"][]): Promise<BrokenTest[]> {
  const yaml = await loadEditor();
  const broken = new Map<string, BrokenTest>();
  for (const { object, path, message } of faults) {
    const [place, rulePosition, position] = TEST_PATH.exec(path) ?? [];
    if (!object || !place) continue;

    const { kind, name } = object;
    const key = `${kind}/${name}/${place}`;
    const known = broken.get(key);
    if (known) {
      known.messages.push(message);
      continue;
    }

    const edited = edits.find((edit) => edit.kind === kind && edit.name === name)?.after;
    const file = yaml.readYaml(asText(kind, edited ?? (await readOriginal(kind, name)).before)) as Tested;
    const rule = rulePosition ? file?.rules?.[Number(rulePosition)] : undefined;
    const test = (rule ?? file)?.tests?.[Number(position)];
    if (test) broken.set(key, { kind, name, rule: rule?.id, test, messages: [message] });
  }
  return [...broken.values()];
}

/** Checks a change. If only tests fail, it also finds the changes without them, so that the backtest can run. */
export async function review(change: RuleChange): Promise<Reviewed> {
  const edits = await toEdits(change);
  if (!edits.length) return { changes: [], preview: [], faults: [], findings: [], broken: [] };

  const checked = await check(edits);
  const broken = await findBroken(edits, checked.faults.filter(isOfTest));

  let trial = checked;
  let failing = broken;
  const fixes = [...change.fixes];
  for (let round = 1; round < CHECKS_MAX && failing.length && trial.faults.every(isOfTest); round++) {
    fixes.push(...failing.map((test) => ({ ...test, after: null })));
    const withoutTests = await toEdits({ ...change, fixes });
    trial = await check(withoutTests);
    failing = await findBroken(withoutTests, trial.faults.filter(isOfTest));
  }

  const faults = checked.faults.filter((fault) => !isOfTest(fault) || !broken.length);
  return { changes: checked.changes, preview: trial.changes, faults, findings: checked.findings, broken };
}
