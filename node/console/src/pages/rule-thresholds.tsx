// The numbers that a condition compares with, as inputs, so that tuning needs no knowledge of the language.
import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { Input } from "../ui/basics";

/** A string or a comment, which is skipped, or a comparison with its number. */
const TOKEN = /"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|\/\/.*|([<>]=?\s*)(-?\d+(?:\.\d+)?)(?![\w.])/g;

function Threshold({
  label,
  value,
  onChange,
}: {
  label: string;
  value: string;
  onChange: (value: string) => void;
}): VNode {
  // A half-typed number stays here. In the condition it would remove this input.
  const [text, setText] = useState(value);
  useEffect(() => setText(value), [value]);
  const type = (typed: string): void => {
    setText(typed);
    if (/^-?\d+(\.\d+)?$/.test(typed)) onChange(typed);
  };
  return <Input label={label} value={text} onChange={type} pattern="-?\d+(\.\d+)?" required />;
}

export function Thresholds({ value, onChange }: { value: string; onChange: (condition: string) => void }): VNode {
  const comparisons = [...value.matchAll(TOKEN)].filter((token) => token[2]);

  return (
    <div class="row fields">
      {comparisons.map(({ 1: operator = "", 2: number = "", index }, position) => {
        const before = value.slice(0, index + operator.length);
        const after = value.slice(before.length + number.length);
        const subject = before.split(/&&|\|\|/).at(-1) ?? "";
        return (
          <Threshold
            key={position}
            label={`Threshold: ${subject.replace(/^[\s(]+/, "").trim()}`}
            value={number}
            onChange={(typed) => onChange(before + typed + after)}
          />
        );
      })}
    </div>
  );
}
