// What a flag gives to one user, and to a sample of users. The node's evaluator computes both.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Api, type Fields, post } from "../api";
import { groupBy, show } from "../format";
import { useLoad } from "../load";
import { Card, Data, Facts, Fold, Rows } from "../ui/basics";
import { JsonArea } from "./flag-rules";

type Evaluated = Partial<Api["FlagEvaluation"] & Api["EvaluationFailure"]>;
interface Trial {
  flag: string;
  context: Fields;
  changes: Api["ObjectChange"][];
}

const SAMPLE_SIZE = 100;
/** Leaves some of the browser's connections to the rest of the page. */
const REQUESTS_AT_ONCE = 4;
const REASONS: Record<string, string> = {
  DISABLED: "the flag is disabled",
  STATIC: "the same for everybody",
  TARGETING_MATCH: "a rule or the schedule",
  SPLIT: "the A/B test or the share",
  DEFAULT: "the default",
};

const evaluate = (trial: Trial): Promise<Evaluated> => post("/v1/trials/flag", trial);

function reasonOf({ reason, metadata }: Evaluated): string | undefined {
  // OFREP has no reason for the default, so the node puts that reason into the metadata.
  const exact = metadata?.["verdict.reason"] ?? reason;
  return typeof exact === "string" ? (REASONS[exact] ?? exact) : undefined;
}

async function evaluateSample(trial: Trial): Promise<Evaluated[]> {
  const results: Evaluated[] = [];
  while (results.length < SAMPLE_SIZE) {
    const keys = Array.from({ length: REQUESTS_AT_ONCE }, (_, at) => `user-${results.length + at + 1}`);
    const batch = keys.map((targetingKey) => evaluate({ ...trial, context: { ...trial.context, targetingKey } }));
    results.push(...(await Promise.all(batch)));
  }
  return results;
}

function Sample(trial: Trial): VNode {
  const sample = useLoad(() => evaluateSample(trial), [JSON.stringify(trial)], { delayMs: 600 });
  const describe = (found: Evaluated): string =>
    found.errorDetails ?? `${found.variant || "no value"} (${reasonOf(found)})`;
  return (
    <Data of={sample}>
      {(results) => (
        <Rows
          name="Sample"
          rows={groupBy(results, describe)}
          columns={[
            ["Variant", ([variant]) => variant],
            ["Users", ([, users]) => users.length, "number"],
          ]}
        />
      )}
    </Data>
  );
}

export function FlagTrial({ flag, changes, fields }: Omit<Trial, "context"> & { fields: string[] }): VNode {
  const [context, setContext] = useState<unknown>({ targetingKey: "user-1" });
  const trial: Trial = { flag, context: context as Fields, changes };
  const result = useLoad(() => evaluate(trial), [JSON.stringify(trial)], { delayMs: 200, keeps: true });
  return (
    <Card title={changes.length ? "Try your edit" : "Try a context"}>
      <JsonArea label="Context" value={context} onChange={setContext} />
      {fields.length > 0 && <small>The rules read {fields.join(", ")}.</small>}
      <Data of={result}>
        {(found) => (
          <Facts
            items={[
              ["variant", found.variant],
              ["value", found.value === undefined ? null : show(found.value)],
              ["reason", reasonOf(found)],
              ["error", found.errorDetails],
            ]}
          />
        )}
      </Data>
      <Fold title={`Try ${SAMPLE_SIZE} users with this context`}>
        <Sample {...trial} />
      </Fold>
    </Card>
  );
}
