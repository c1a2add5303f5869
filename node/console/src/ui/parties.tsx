// A party, and the entry of a list that it resembles.
import type { VNode } from "preact";
import type { Api } from "../api";

const UNCOMPARED: Record<string, string> = {
  name_script: "The name's script cannot be compared with",
  name_cut: "The name is too long to compare with",
  name_empty: "The name has no letters to compare with",
};

export function Party({ name, details = {} }: { name?: string | null; details?: object }): VNode {
  const others = Object.entries(details).filter(([key]) => key !== "name");
  return (
    <>
      <bdi>
        <strong>{name ?? "The name cannot be read."}</strong>
      </bdi>
      {others.map(([key, value]) => (
        <div key={key}>
          <small>
            {key}: {[value].flat().join(";").replaceAll(";", "; ")}
          </small>
        </div>
      ))}
    </>
  );
}

interface EntryProps {
  hit: Pick<Api["UnitHit"], "list" | "entry_id">;
  comparison?: Api["NameHit"] | null;
}

export function Entry({ hit: { list, entry_id }, comparison }: EntryProps): VNode {
  if (Object.hasOwn(UNCOMPARED, entry_id)) return <>{`${UNCOMPARED[entry_id]} the list ${list}.`}</>;
  if (!comparison) return <>{`${list}: ${entry_id}`}</>;

  return <Party name={comparison.entry} details={{ [list]: entry_id, ...comparison.details }} />;
}
