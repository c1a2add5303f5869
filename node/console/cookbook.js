// The recipes of the guide's cookbook, read from the page itself, so that the console offers the rules that CI tests.
import { readFileSync } from "node:fs";
import { parse } from "yaml";

const PAGE = new URL("../../docs/guide/cookbook.md", import.meta.url);
const RECIPE = /^### (.+)\n\n([^]+?)\n\n```yaml file=recipes\/(\w+)\/.+\n([^]+?)```\n\n\*\*Tuning\.\*\* (.+)/;

const toPlainText = (markdown) => markdown.replace(/\[(.+?)]\(.+?\)/g, "$1").replace(/`|\*\*/g, "");
const pick = (entries, names) => Object.fromEntries(Object.entries(entries ?? {}).filter(([name]) => names.has(name)));

function readRecipe(topic, text, flows) {
  const found = RECIPE.exec(text);
  if (!found) throw new Error(`the cookbook's "${text.split("\n")[0]}" needs a pattern, a rule and its tuning`);
  const [, title, pattern, flowName, yaml, tuning] = found;
  const [rule] = parse(yaml);
  const flow = flows.find((candidate) => candidate.flow === flowName);

  const names = new Set(rule.when.replace(/"[^"]*"/g, "").match(/\w+/g));
  const windows = pick(flow.windows, names);
  for (const { key } of Object.values(windows)) names.add(key);

  // The page's sample entries do not go into a user's list, so a test that needs one would fail there.
  const lists = [...rule.when.matchAll(/listed\("(\w+)"/g)].map((call) => call[1]);
  if (lists.length) rule.tests = rule.tests.filter((test) => !test.expect.hit);

  const fields = pick(flow.fields, names);
  return { topic, title, pattern: toPlainText(pattern), tuning: toPlainText(tuning), rule, fields, windows, lists };
}

export function readCookbook() {
  const page = readFileSync(PAGE, "utf8");
  const flows = [...page.matchAll(/^```yaml file=cookbook\/flows\/.+\n([^]+?)```/gm)].map((block) => parse(block[1]));

  return page.split(/^## /m).flatMap((section) => {
    const [introduction, ...recipes] = section.split(/^(?=### )/m);
    return recipes.map((text) => readRecipe(introduction.split("\n")[0], text, flows));
  });
}
