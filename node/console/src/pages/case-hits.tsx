// The hits of a case: each party beside its entry.
import type { VNode } from "preact";
import { type Api, post } from "../api";
import { NONE } from "../format";
import { useLoad } from "../load";
import { Badge, Card, Failed, Rows, Time } from "../ui/basics";
import { Entry, Party } from "../ui/parties";
import { unitOf } from "../ui/values";

export type Hit = Api["HitChoice"] & Pick<Api["FileHit"], "name" | "comparison"> & { key: string; list: string };

function keyOf(hit: Api["HitChoice"], decision?: string): string {
  return JSON.stringify([decision, hit.field, hit.list, hit.party, hit.entry_id]);
}

/** Returns a name from a field with one name, several names, or parties. */
function nameOf(value: unknown, position: number): string | undefined {
  const item: unknown = Array.isArray(value) ? value[position] : value;
  const name = item instanceof Object && "name" in item ? item.name : item;
  return typeof name === "string" ? name : undefined;
}

/** Returns the number of hits that stay open if a resolution dismisses some. */
export function countOpen({ decision, open_hits = [] }: Api["CaseContext"], dismissed: Hit[]): number {
  const keys = dismissed.map((hit) => hit.key);
  return open_hits.filter((hit) => !keys.includes(keyOf(hit, decision?.decision_id))).length;
}

/** Returns each hit of the case once, though monitoring and several rules may have it. */
export function hitsOf({ decision, hits: monitored = [], open_hits = [] }: Api["CaseContext"]): Hit[] {
  const found = new Map<string, Hit>();
  const add = (hit: Omit<Hit, "key">): void => {
    const key = keyOf(hit, decision?.decision_id);
    found.set(key, { ...hit, key });
  };

  // A name that cannot be compared, and one that a feature screens, leave no evidence.
  for (const hit of open_hits) {
    add({ ...hit, name: nameOf(decision?.input[hit.field], hit.party) ?? null, comparison: null });
  }

  // The decision lacks these hits if a source has failed or a field was absent.
  for (const { hit, name, comparison } of monitored) add({ ...hit, name, comparison });

  const rules = [...(decision?.hits ?? []), ...(decision?.unknown ?? [])];
  for (const evidence of rules.flatMap((rule) => rule.evidence)) {
    if (evidence.kind !== "name") continue;
    for (const hit of evidence.hits ?? []) add({ ...hit, list: evidence.list, field: evidence.field, comparison: hit });
  }
  return [...found.values()];
}

/** Returns the dismissals that the resolution of a case has made. */
async function loadDismissals({ case: found, decision }: Api["CaseContext"]): Promise<Api["Dismissal"][]> {
  const unit = decision && unitOf(decision);
  if (!unit || !found.reviews.at(-1)?.dismissed) return [];

  const { dismissals } = await post("/v1/screenings/{key}/unit", { unit: unit.key }, { key: found.flow });
  return dismissals.filter((dismissal) => dismissal.case === found.id);
}

function Result({ hit, dismissals }: { hit: Hit; dismissals: Api["Dismissal"][] }): VNode {
  const parts = ["field", "list", "party", "entry_id"] as const;
  const dismissal = dismissals.find((other) => parts.every((part) => other.hit[part] === hit[part]));
  if (!dismissal) return <>not dismissed</>;

  const { by, at } = dismissal.taken_back ?? dismissal.dismissed;
  return (
    <>
      {dismissal.taken_back ? <Badge word="warning" text="dismissal taken back" /> : <Badge word="dismissed" />}{" "}
      <small>
        by {by}, <Time at={at} />
      </small>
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
  const dismissals = useLoad(() => loadDismissals(context), [context], { isFixed: true });
  const isResolved = context.case.state === "resolved";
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
            (it) =>
              isResolved ? (
                dismissals.value && <Result hit={it} dismissals={dismissals.value} />
              ) : (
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
      <Failed failure={dismissals.failure} />
      <small>A dismissal takes effect with the case's resolution. It holds until the party or the entry changes.</small>
    </Card>
  );
}
