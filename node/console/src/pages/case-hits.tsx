// The hits of a case: each party beside its entry.
import type { VNode } from "preact";
import type { Api } from "../api";
import { NONE } from "../format";
import { Card, Rows } from "../ui/basics";
import { Entry, Party } from "../ui/parties";

export type Hit = Api["HitChoice"] & Pick<Api["FileHit"], "name" | "comparison"> & { key: string; list: string };

/** Returns each hit of the case once, though monitoring and several rules may have it. */
export function hitsOf({ decision, hits: monitored = [] }: Api["CaseContext"]): Hit[] {
  const found = new Map<string, Hit>();
  const add = (hit: Omit<Hit, "key">): void => {
    const key = JSON.stringify([decision?.decision_id, hit.field, hit.list, hit.party, hit.entry_id]);
    found.set(key, { ...hit, key });
  };

  // The decision lacks these hits if a source has failed or a field was absent.
  for (const { hit, name, comparison } of monitored) add({ ...hit, name, comparison });

  const rules = [...(decision?.hits ?? []), ...(decision?.unknown ?? [])];
  for (const evidence of rules.flatMap((rule) => rule.evidence)) {
    if (evidence.kind !== "name") continue;
    for (const hit of evidence.hits ?? []) add({ ...hit, list: evidence.list, field: evidence.field, comparison: hit });
  }
  return [...found.values()];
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
    return party instanceof Object && "name" in party && party.name === hit.name ? party : {};
  };
  const toggle = (key: string): void =>
    choose?.(chosen.includes(key) ? chosen.filter((it) => it !== key) : [...chosen, key]);
  return (
    <Card title="Hits">
      <Rows
        name="Hits"
        rows={hits}
        columns={[
          ["Party", (it) => <Party name={it.name} details={partyOf(it)} />],
          ["Entry", (it) => <Entry hit={it} comparison={it.comparison} />],
          ["Score", (it) => it.comparison?.score.toFixed(2) ?? NONE],
          [
            "How it counted",
            (it) =>
              it.comparison?.explanation.split("; ").map((step, at) => (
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
