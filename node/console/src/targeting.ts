// A flag's targeting as ordered rules, and back as JsonLogic. Nothing here evaluates a flag.
// Conditions and results stay JsonLogic until a person edits them, so the form loses nothing that it cannot show.

export interface TargetingRule {
  /** All of them must hold. */
  conditions: unknown[];
  result: unknown;
}
export interface Targeting {
  rules: TargetingRule[];
  /** The result for everybody else. `null` passes them on to the next step. */
  otherwise: unknown;
}
export type Value = string | number;
export interface Condition {
  field: string;
  operator: string;
  values: Value[];
}
export interface Operator {
  takes: "nothing" | "segment" | "text" | "number" | "value" | "list";
  write: (field: { var: string }, values: Value[]) => unknown;
}
export type Weight = [variant: string, weight: number];

const compare = (name: string, takes: Operator["takes"]): Operator => ({
  takes,
  write: (field, [value]) => ({ [name]: [field, value] }),
});
const compareVersion = (name: string): Operator => ({
  takes: "text",
  write: (field, [version]) => ({ sem_ver: [field, name, version] }),
});

export const OPERATORS = {
  is: compare("==", "value"),
  "is not": compare("!=", "value"),
  "is one of": { takes: "list", write: (field, values) => ({ in: [field, values] }) },
  "is none of": { takes: "list", write: (field, values) => ({ "!": { in: [field, values] } }) },
  "starts with": compare("starts_with", "text"),
  "ends with": compare("ends_with", "text"),
  contains: { takes: "text", write: (field, [part]) => ({ in: [part, field] }) },
  "is below": compare("<", "number"),
  "is at most": compare("<=", "number"),
  "is above": compare(">", "number"),
  "is at least": compare(">=", "number"),
  "is true": { takes: "nothing", write: (field) => ({ "==": [field, true] }) },
  "is false": { takes: "nothing", write: (field) => ({ "==": [field, false] }) },
  "version is at least": compareVersion(">="),
  "version is below": compareVersion("<"),
  "is in the segment": { takes: "segment", write: (_, [name]) => ({ $ref: name }) },
  "is not in the segment": { takes: "segment", write: (_, [name]) => ({ "!": { $ref: name } }) },
} satisfies Record<string, Operator>;

export const operatorOf = (name: string): Operator => OPERATORS[name as keyof typeof OPERATORS];
const isSame = (left: unknown, right: unknown): boolean => JSON.stringify(left) === JSON.stringify(right);
const isObject = (logic: unknown): logic is Record<string, unknown> => !!logic && typeof logic === "object";

/** Returns the arguments of an operation, if it has this operator. */
function argumentsOf(operator: string, logic: unknown): unknown[] | undefined {
  const found = isObject(logic) && Object.keys(logic).length === 1 ? logic[operator] : undefined;
  return Array.isArray(found) ? found : undefined;
}

export function readConditions(logic: unknown): unknown[] {
  const parts = argumentsOf("and", logic);
  return parts && parts.length > 1 ? parts : [logic];
}

export const writeConditions = (parts: unknown[]): unknown => (parts.length > 1 ? { and: parts } : parts[0]);

export function readTargeting(logic: unknown): Targeting {
  const parts = argumentsOf("if", logic);
  if (!parts) return { rules: [], otherwise: logic == null || isSame(logic, {}) ? null : logic };

  const rules: TargetingRule[] = [];
  for (let at = 0; at + 1 < parts.length; at += 2)
    rules.push({ conditions: readConditions(parts[at]), result: parts[at + 1] });

  // An `if` in the last place is an "else if".
  const rest = readTargeting(parts.length % 2 ? parts.at(-1) : null);
  return { rules: [...rules, ...rest.rules], otherwise: rest.otherwise };
}

export function writeTargeting({ rules, otherwise }: Targeting): unknown {
  const pairs = rules.flatMap((rule) => [writeConditions(rule.conditions), rule.result]);
  if (pairs.length) return { if: [...pairs, otherwise] };
  if (otherwise === null) return undefined;

  // The schema of flagd wants an operation at the top.
  return isObject(otherwise) ? otherwise : { if: [otherwise] };
}

/** Returns the fields of the context that JsonLogic reads. */
export function fieldsOf(logic: unknown): string[] {
  if (!isObject(logic)) return [];
  return typeof logic.var === "string" ? [logic.var] : Object.values(logic).flatMap(fieldsOf);
}

function constantsOf(logic: unknown): Value[] {
  if (typeof logic === "string" || typeof logic === "number") return [logic];
  return isObject(logic) && !("var" in logic) ? Object.values(logic).flatMap(constantsOf) : [];
}

export function writeCondition({ field, operator, values }: Condition): unknown {
  return operatorOf(operator).write({ var: field }, values);
}

/** Returns the values in the type and number that an operator takes. */
export function fitValues({ takes }: Operator, values: Value[]): Value[] {
  const [first = ""] = values;
  if (takes === "nothing") return [];
  if (takes === "number") return [Number(first) || 0];
  if (takes === "value") return [first];
  if (takes !== "list") return [String(first)];

  // The form separates the items of a list by commas.
  if (typeof first === "number") return values.map(Number);
  return values.length ? values.flatMap((value) => String(value).split(",")).map((item) => item.trim()) : [""];
}

/** Returns a condition as a row of the form, but only if that row writes the very same JsonLogic. */
export function readCondition(logic: unknown): Condition | undefined {
  const [field = ""] = fieldsOf(logic);
  const constants = constantsOf(logic);
  const candidates = Object.entries(OPERATORS).map(([name, operator]): Condition => {
    const values = operator.takes === "list" ? constants : constants.slice(-1);
    return { field, operator: name, values: fitValues(operator, values) };
  });
  return candidates.find((candidate) => isSame(writeCondition(candidate), logic));
}

/** Returns the weights of a split by the targeting key. */
export function readSplit(result: unknown): Weight[] | undefined {
  const isWeight = (part: unknown): part is Weight =>
    Array.isArray(part) && part.length === 2 && typeof part[0] === "string" && typeof part[1] === "number";
  const parts = argumentsOf("fractional", result);
  return parts?.every(isWeight) ? parts : undefined;
}
