// The numbers that a condition compares with, as inputs, so that tuning needs no knowledge of the language.
import type { VNode } from "preact";
import { useEffect, useLayoutEffect, useState } from "preact/hooks";
import { Input } from "../ui/basics";

/** A string or a comment, which is skipped, or a comparison with its number. */
const TOKEN = /"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|\/\/.*|([<>]=?\s*)(-?\d+(?:\.\d+)?)(?![\w.])/g;

const NUMBER = /^-?\d+(\.\d+)?$/;

interface Props {
  value: string;
  onChange: (value: string) => void;
  /** Gets 1 when an input's text becomes invalid, and -1 when that ends. */
  onInvalid: (change: number) => void;
}

function Threshold({ label, value, onChange, onInvalid }: Props & { label: string }): VNode {
  // A half-typed number stays here. In the condition it would remove this input.
  const [text, setText] = useState(value);
  useEffect(() => setText(value), [value]);
  const type = (typed: string): void => {
    setText(typed);
    if (NUMBER.test(typed)) onChange(typed);
  };

  // The condition then has only the digits before the mistake, such as the 2 of 2,000.
  const isValid = NUMBER.test(text);
  useLayoutEffect(() => {
    if (isValid) return;
    onInvalid(1);
    return () => onInvalid(-1);
  }, [isValid]);
  return <Input label={label} value={text} onChange={type} required />;
}

export function Thresholds({ value, onChange, onInvalid }: Props): VNode {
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
            onInvalid={onInvalid}
          />
        );
      })}
    </div>
  );
}
