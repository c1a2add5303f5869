// The tests that a change of a rule breaks, with the ways to update each one.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { Fields } from "../api";
import { plural, words } from "../format";
import type { BrokenTest, Test, TestFix } from "../rule-edit";
import { Card, Input, Note } from "../ui/basics";

const SHOWN_MAX = 20;
const SECTIONS = ["given", "input", "windows", "facts"] as const;
/** One difference in the node's message about a failed test. */
const DIFFERENCE = /expected (\w+) (?:\[[^\]]*]|\S+), got (\[[^\]]*]|[\w.-]*\w)/g;

function readResult(key: string, text: string): unknown {
  if (text === "none") return undefined;
  if (text.startsWith("[")) return text.slice(1, -1).split(", ").filter(Boolean);
  return ["hit", "unknown", "points", "score"].includes(key) ? JSON.parse(text) : text;
}

/** Returns the test with the results that it gets now, or `null` if it would then assert nothing. */
function withNewResults({ test, messages }: BrokenTest): Test | null {
  const differences = [...messages.join("\n").matchAll(DIFFERENCE)];
  const expect: Fields = { ...test.expect };
  for (const [, key = "", result = ""] of differences) expect[key] = readResult(key, result);

  const assertsSomething = Object.values(expect).some((value) => value !== undefined);
  return differences.length && assertsSomething ? { ...test, expect } : null;
}

function Broken({ broken, onFix }: { broken: BrokenTest; onFix: (fix: TestFix) => void }): VNode {
  const { messages, ...reference } = broken;
  const { test, rule, name } = reference;
  const [numbers, setNumbers] = useState<Record<string, string>>({});
  const title = rule ? `Test of the rule ${words(rule)}` : `Test of the flow ${words(name)}`;
  const updated = withNewResults(broken);

  const inputs = SECTIONS.flatMap((section) =>
    Object.entries(test[section] ?? {})
      .filter(([, value]) => typeof value === "number")
      .map(([key, value]) => ({ section, key, value, text: numbers[`${section}.${key}`] ?? String(value) })),
  );
  const edited = inputs.filter(({ value, text }) => text.trim() && Number(text) !== value);
  const saveNumbers = (): void => {
    const after = { ...test };
    for (const { section, key, text } of edited) after[section] = { ...after[section], [key]: Number(text) };
    onFix({ ...reference, after });
  };

  return (
    <div class="stack" role="group" aria-label={title}>
      <h3>{title}</h3>
      <Note tone="warn">{messages.map((message) => message.replace(/^rule "[^"]*"[:,] /, "")).join("; ")}</Note>
      <div class="row fields">
        {inputs.map(({ section, key, text }) => (
          <Input
            key={`${section}.${key}`}
            label={key}
            type="number"
            value={text}
            onChange={(typed) => setNumbers({ ...numbers, [`${section}.${key}`]: typed })}
          />
        ))}
      </div>
      <div class="row">
        {inputs.length > 0 && (
          <button disabled={!edited.length} onClick={saveNumbers}>
            Use these numbers
          </button>
        )}
        {updated && <button onClick={() => onFix({ ...reference, after: updated })}>Expect the new result</button>}
        <button onClick={() => onFix({ ...reference, after: null })}>Remove the test</button>
      </div>
    </div>
  );
}

export function BrokenTests({
  broken,
  fixes,
  onChange,
}: {
  broken: BrokenTest[];
  fixes: TestFix[];
  onChange: (fixes: TestFix[]) => void;
}): VNode | null {
  if (!broken.length && !fixes.length) return null;
  const removed = fixes.filter((fix) => !fix.after).length;

  return (
    <Card title={broken.length ? `This change breaks ${plural(broken.length, "test")}` : "Tests"}>
      <div class="stack">
        {fixes.length > 0 && (
          <p>
            With this change: {plural(fixes.length - removed, "update")} and {plural(removed, "removal")} of tests.{" "}
            <button class="link" onClick={() => onChange([])}>
              Restore the tests
            </button>
          </p>
        )}
        {broken.slice(0, SHOWN_MAX).map((test) => (
          <Broken key={JSON.stringify(test)} broken={test} onFix={(fix) => onChange([...fixes, fix])} />
        ))}
      </div>
    </Card>
  );
}
