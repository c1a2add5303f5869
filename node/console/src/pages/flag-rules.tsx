// The editors of targeting rules and their conditions, for flags and for segments.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { mayDraft, parse } from "../api";
import { precise, pretty, sum } from "../format";
import {
  type Condition,
  fitValues,
  operatorOf,
  OPERATORS,
  readCondition,
  readSplit,
  readTargeting,
  type TargetingRule,
  type Value,
  writeCondition,
  writeTargeting,
} from "../targeting";
import { Area, type Child, Input, Note, Select } from "../ui/basics";
import { describeTargeting } from "../wording";

export interface Editor<T> {
  value: T;
  onChange: (value: T) => void;
}
export interface Names {
  variants: string[];
  segments: string[];
}

export const NEW_CONDITION = writeCondition({ field: "targetingKey", operator: "is", values: [""] });
export const including = (names: string[], name: string): string[] => [...new Set([...names, name])];

/** A button for those who may edit. */
export const EditButton = ({ title, onClick }: { title: string; onClick: () => void }): VNode | null =>
  mayDraft() ? (
    <button type="button" onClick={onClick}>
      {title}
    </button>
  ) : null;

export const Group = ({ title, children }: { title: string; children: Child }): VNode => (
  <fieldset class="flag-group boxed">
    <legend>{title}</legend>
    {children}
  </fieldset>
);

/** A row of controls that only those who may edit can use. */
export const Controls = ({ children }: { children: Child }): VNode => (
  <fieldset class="flag-group" disabled={!mayDraft()}>
    <div class="row fields">{children}</div>
  </fieldset>
);

/** An editor of JSON that passes on only what parses. */
export function JsonArea({
  label,
  value,
  onChange,
  readOnly,
}: Editor<unknown> & { label: string; readOnly?: boolean }): VNode {
  const [typed, setTyped] = useState<{ text: string; message?: string; value: string }>();
  const current = value === undefined ? "" : pretty(value);
  const own = typed?.value === current ? typed : undefined;
  const type = (text: string): void => {
    try {
      const parsed = text.trim() ? parse(text) : undefined;
      setTyped({ text, value: parsed === undefined ? "" : pretty(parsed) });
      onChange(parsed);
    } catch (error) {
      setTyped({ text, value: current, message: String(error) });
    }
  };

  const text = own?.text ?? current;
  const rows = Math.min(16, text.split("\n").length + 1);
  return (
    <>
      <Area label={label} value={text} onChange={type} readOnly={readOnly} rows={rows} />
      {own?.message && <Note tone="bad">This text is not in use. {own.message}</Note>}
    </>
  );
}

/** An input of values. It keeps unfinished text, such as "DE, " or "0.", while the values stay the same. */
export function ValuesInput({
  label,
  value: values,
  onChange,
  isList,
  isNumber,
}: Editor<Value[]> & { label: string; isList?: boolean; isNumber?: boolean }): VNode {
  const [typed, setTyped] = useState<{ text: string; values: string }>();
  const type = (text: string): void => {
    const items = isList ? text.split(",").flatMap((item) => item.trim() || []) : [text];
    const parsed = isNumber ? items.map(Number).filter(Number.isFinite) : items;
    setTyped({ text, values: parsed.join(", ") });
    onChange(parsed);
  };

  const current = values.join(", ");
  return (
    <Input
      label={label}
      type={isNumber && !isList ? "number" : "text"}
      placeholder={isList ? "separated by commas" : undefined}
      value={typed?.values === current ? typed.text : current}
      onChange={type}
    />
  );
}

export const NumberInput = ({ label, value, onChange }: Editor<number> & { label: string }): VNode => (
  <ValuesInput label={label} isNumber value={[value]} onChange={([number]) => onChange(Number(number ?? 0))} />
);

/** JsonLogic for which the form has no row. */
function Logic({ value, onChange }: Editor<unknown>): VNode {
  return (
    <>
      <p>{describeTargeting(value)}</p>
      <JsonArea label="In JsonLogic" value={value} onChange={(logic) => logic !== undefined && onChange(logic)} />
    </>
  );
}

/** `segments` is absent inside a segment, because references do not nest. */
function ConditionFields({ value, onChange, segments }: Editor<unknown> & { segments?: string[] }): VNode {
  const condition = readCondition(value);
  if (!condition) return <Logic value={value} onChange={onChange} />;

  const { field, operator, values } = condition;
  const { takes } = operatorOf(operator);
  const isNumber = typeof values[0] === "number";
  const set = (part: Partial<Condition>): void => {
    const edited = { ...condition, ...part };
    onChange(writeCondition({ ...edited, values: fitValues(operatorOf(edited.operator), edited.values) }));
  };
  const setOperator = (next: string): void =>
    set({ operator: next, values: operatorOf(next).takes === "segment" ? (segments ?? []).slice(0, 1) : values });
  const setType = (type: string): void =>
    set({ values: values.map((item) => (type === "number" ? Number(item) || 0 : String(item))) });

  const operators = Object.keys(OPERATORS).filter((name) => segments?.length || operatorOf(name).takes !== "segment");
  const segment = String(values[0]);
  return (
    <>
      {takes !== "segment" && <Input label="Field" value={field} onChange={(name) => set({ field: name })} />}
      <Select label="Comparison" value={operator} options={including(operators, operator)} onChange={setOperator} />
      {takes === "segment" && (
        <Select
          label="Segment"
          value={segment}
          options={including(segments ?? [], segment)}
          onChange={(name) => set({ values: [name] })}
        />
      )}
      {takes !== "segment" && takes !== "nothing" && (
        <ValuesInput
          label="Value"
          isList={takes === "list"}
          isNumber={isNumber}
          value={values}
          onChange={(typed) => set({ values: isNumber && !typed.length ? [0] : typed })}
        />
      )}
      {(takes === "value" || takes === "list") && (
        <Select label="Type" value={isNumber ? "number" : "text"} options={["text", "number"]} onChange={setType} />
      )}
    </>
  );
}

export function Conditions({ value, onChange, segments }: Editor<unknown[]> & { segments?: string[] }): VNode {
  return (
    <>
      {value.map((logic, at) => (
        <Controls key={at}>
          {at > 0 && <strong>and</strong>}
          <ConditionFields value={logic} segments={segments} onChange={(edited) => onChange(value.with(at, edited))} />
          {value.length > 1 && <EditButton title="Remove" onClick={() => onChange(value.toSpliced(at, 1))} />}
          {at === value.length - 1 && <EditButton title="And…" onClick={() => onChange([...value, NEW_CONDITION])} />}
        </Controls>
      ))}
    </>
  );
}

function Result({ label, value, onChange, variants }: Editor<unknown> & { label: string; variants: string[] }): VNode {
  const weights = readSplit(value);
  if (!weights && value !== null && typeof value !== "string") return <Logic value={value} onChange={onChange} />;

  // The options are JSON, so that no variant's name can be taken for another choice.
  const split = { fractional: weights ?? variants.map((variant) => [variant, 50]) };
  const names = typeof value === "string" ? including(variants, value) : variants;
  const options: [string, string][] = [
    ...names.map((name): [string, string] => [JSON.stringify(name), name]),
    [JSON.stringify(split), "a split by weight"],
    ["null", "the next step"],
  ];
  const total = sum(weights?.map(([, weight]) => weight) ?? []) || 1;
  return (
    <>
      <Select label={label} value={JSON.stringify(value)} options={options} onChange={(to) => onChange(parse(to))} />
      {weights?.map(([variant, weight], at) => (
        <NumberInput
          key={at}
          label={`Weight of ${variant}`}
          value={weight}
          onChange={(edited) => onChange({ fractional: weights.with(at, [variant, edited]) })}
        />
      ))}
      {weights?.map(([variant, weight]) => `${precise((100 * weight) / total)}% ${variant}`).join(", ")}
    </>
  );
}

export function TargetingRules({ value, onChange, variants, segments }: Editor<unknown> & Names): VNode {
  const { rules, otherwise } = readTargeting(value);
  const setRules = (edited: TargetingRule[]): void => onChange(writeTargeting({ rules: edited, otherwise }));
  const add = (): void => setRules([...rules, { conditions: [NEW_CONDITION], result: variants[0] ?? null }]);
  return (
    <>
      {rules.map((rule, at) => {
        const set = (part: Partial<TargetingRule>): void => setRules(rules.with(at, { ...rule, ...part }));
        const others = rules.toSpliced(at, 1);
        return (
          <Group key={at} title={`Rule ${at + 1}`}>
            <Conditions value={rule.conditions} segments={segments} onChange={(conditions) => set({ conditions })} />
            <Controls>
              <Result label="They get" value={rule.result} variants={variants} onChange={(result) => set({ result })} />
              {at > 0 && <EditButton title="Move up" onClick={() => setRules(others.toSpliced(at - 1, 0, rule))} />}
              <EditButton title="Delete the rule" onClick={() => setRules(others)} />
            </Controls>
          </Group>
        );
      })}
      <Controls>
        <Result
          label="Everybody else gets"
          value={otherwise}
          variants={variants}
          onChange={(result) => onChange(writeTargeting({ rules, otherwise: result }))}
        />
        <EditButton title="Add a rule" onClick={add} />
      </Controls>
    </>
  );
}
