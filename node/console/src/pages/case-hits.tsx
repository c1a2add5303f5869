// The hits of a case: each party beside its entry.
import type { VNode } from "preact";
import type { Api } from "../api";
import { Card, Rows } from "../ui/basics";

export type Hit = Api["NameHit"] & { key: string; list: string; field?: string | null };

/** Returns each hit of the case's decision once, though several rules may have it. */
export function hitsOf({ decision }: Api["CaseContext"]): Hit[] {
  const found = new Map<string, Hit>();
  const rules = [...(decision?.hits ?? []), ...(decision?.unknown ?? [])];
  for (const evidence of rules.flatMap((rule) => rule.evidence)) {
    if (evidence.kind !== "name") continue;
    for (const hit of evidence.hits ?? []) {
      const { list, field } = evidence;
      const key = JSON.stringify([decision?.decision_id, field, list, hit.party, hit.entry_id]);
      found.set(key, { ...hit, key, list, field });
    }
  }
  return [...found.values()];
}

function Side({ name, details }: { name: string; details: object }): VNode {
  const others = Object.entries(details).filter(([key]) => key !== "name");
  return (
    <>
      <bdi>
        <strong>{name}</strong>
      </bdi>
      {others.map(([key, value]) => (
        <div key={key}>
          <small>
            {key}: {String(value).replaceAll(";", "; ")}
          </small>
        </div>
      ))}
    </>
  );
}

/** The table of hits. Without `choose` nothing can be dismissed. */
export function CaseHits({
  context,
  chosen,
  choose,
}: {
  context: Api["CaseContext"];
  chosen: string[];
  choose?: (keys: string[]) => void;
}): VNode | null {
  const hits = hitsOf(context);
  if (!hits.length) return null;
  const partyOf = (hit: Hit): object => {
    const parties = context.decision?.input[hit.field ?? ""];
    const party: unknown = Array.isArray(parties) ? parties[hit.party] : undefined;
    return party && typeof party === "object" ? party : {};
  };
  const toggle = (key: string): void =>
    choose?.(chosen.includes(key) ? chosen.filter((it) => it !== key) : [...chosen, key]);
  return (
    <Card title="Hits">
      <Rows
        name="Hits"
        rows={hits}
        columns={[
          ["Party", (it) => <Side name={it.name} details={partyOf(it)} />],
          ["Entry", (it) => <Side name={it.entry} details={{ [it.list]: it.entry_id, ...it.details }} />],
          ["Score", (it) => it.score.toFixed(2)],
          [
            "How it counted",
            (it) =>
              it.explanation.split("; ").map((step, at) => (
                <div key={at}>
                  <small>{step}</small>
                </div>
              )),
          ],
          [
            "False hit",
            (it) => (
              <button
                class={chosen.includes(it.key) ? "primary" : ""}
                aria-pressed={chosen.includes(it.key)}
                disabled={!choose}
                onClick={() => toggle(it.key)}
              >
                Dismiss
              </button>
            ),
          ],
        ]}
      />
      <small>A dismissal takes effect when you resolve the case. It holds until the party or the entry changes.</small>
    </Card>
  );
}
