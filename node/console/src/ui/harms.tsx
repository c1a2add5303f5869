// The findings that refuse a change, with a box for each to accept it.
import type { VNode } from "preact";
import type { Failure } from "../api";

const HARM_NOT_ACCEPTED = "VD0618";

/** Returns the names of the findings in a refusal. Each message begins with one. */
function harmsOf(failure?: Failure): string[] {
  const faults = failure?.problem.faults?.filter((fault) => fault.code === HARM_NOT_ACCEPTED) ?? [];
  return faults.map((fault) => fault.message.slice(0, fault.message.indexOf(":")));
}

export function AcceptHarms({
  failure,
  accepted,
  onChange,
}: {
  failure?: Failure;
  accepted: string[];
  onChange: (accepted: string[]) => void;
}): VNode {
  const names = [...new Set([...accepted, ...harmsOf(failure)])].sort();
  const toggle = (name: string): void =>
    onChange(accepted.includes(name) ? accepted.filter((other) => other !== name) : [...accepted, name]);
  return (
    <>
      {names.map((name) => (
        <label key={name} class="row">
          <input type="checkbox" checked={accepted.includes(name)} onChange={() => toggle(name)} />
          Accept the finding {name}. The audit keeps this.
        </label>
      ))}
    </>
  );
}
