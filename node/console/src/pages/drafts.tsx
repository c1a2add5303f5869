// The list of saved drafts.
import type { VNode } from "preact";
import { get } from "../api";
import { plural, words } from "../format";
import { useLoad } from "../load";
import { link } from "../router";
import type { Saved } from "../saved-drafts";
import { Badge, Card, Data, Heading, Rows, Time } from "../ui/basics";

function objectsOf({ draft }: Saved): string {
  const names = [...new Set(draft.changes.map(({ kind, name }) => (kind === "source" ? name : `${kind}/${name}`)))];
  return names.length > 3
    ? plural(names.length, "object")
    : names.map((it) => it.replace(/^\w+\//, (kind) => `${words(kind.slice(0, -1))} `)).join(", ");
}

function DraftRows({ title, drafts, empty }: { title: string; drafts: Saved[]; empty: string }): VNode {
  const state = ({ state, draft }: Saved): VNode => {
    const order = draft.published ?? draft.schedule;
    return (
      <>
        <Badge word={state} text={order?.rollout ? "sent to its rollout" : undefined} />{" "}
        {order?.emergency && <Badge word="critical" text="emergency" />} {draft.failure && <Badge word="failed" />}{" "}
        {order && <Time at={order.at} />}
      </>
    );
  };
  return (
    <Card title={title}>
      <Rows
        name={title}
        rows={drafts}
        empty={empty}
        columns={[
          [
            "Draft",
            (it) => (
              <>
                <a href={link(["drafts", it.name])}>{it.draft.why}</a>
                <br />
                <small>{it.name}</small>
              </>
            ),
          ],
          ["State", state],
          ["Changes", objectsOf],
          ["Authors", (it) => it.draft.authors.join(", ")],
        ]}
      />
    </Card>
  );
}

export function DraftsPage(): VNode {
  const all = useLoad(() => get("/v1/drafts") as Promise<{ drafts: Saved[] }>, []);
  return (
    <>
      <Heading title="Drafts" about="A draft is a change that waits for a second person, or for its time.">
        <a class="button" href="#/rules?tab=guard">
          Guards
        </a>
      </Heading>
      <Data of={all}>
        {({ drafts }) => (
          <>
            <DraftRows
              title="Open"
              drafts={drafts.filter((it) => it.state !== "published")}
              empty="No draft is open. Write a rule, or save your edits as a draft."
            />
            <DraftRows title="Published" drafts={drafts.filter((it) => it.state === "published")} empty="None yet." />
          </>
        )}
      </Data>
    </>
  );
}
