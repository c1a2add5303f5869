// One saved draft: its difference, the evidence for it, and what people have said.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Api, get, mayDraft, object, post, unlessMissing } from "../api";
import { asText } from "../draft";
import { count, moment, plural, words } from "../format";
import { useLoad } from "../load";
import { flows } from "../objects";
import { link, route } from "../router";
import { noteSaved, type Saved } from "../saved-drafts";
import { Badge, Card, Data, Facts, Fold, Heading, Note, Time } from "../ui/basics";
import { Comments } from "../ui/comments";
import { Diff } from "../ui/diff";
import { falseAlarmChange, Impact } from "../ui/impact";
import { phrase } from "../wording";
import { Backtest } from "./backtest";
import { DraftVerbs } from "./draft-verbs";
import { RolloutPage } from "./rollouts";

type Change = Api["DraftedChange"];
/** `at` is the revision from which `before` was read; the newest if absent. */
type Compared = Change & { before: { revision: number; body: unknown } | null; at?: number };

/** Reads the objects that a draft replaces, or that it has replaced. */
function compare({ state, revision, draft }: Saved): Promise<Compared[]> {
  const at = state === "published" ? revision - 1 : undefined;
  return Promise.all(
    draft.changes.map(async (change) => ({
      ...change,
      at,
      before: change.patch ? null : await object(change.kind, change.name, at).catch(unlessMissing),
    })),
  );
}

/** An object that a rollout will change. The rollout holds its whole value, in which no reader finds the change. */
function Challenger({ change: { kind, name, body }, at }: { change: Change; at?: number }): VNode {
  const served = useLoad(() => object(kind, name, at).catch(unlessMissing), [kind, name, at]);
  return (
    <>
      <h3>
        It changes {words(kind)} {name}
      </h3>
      <Data of={served}>{(before) => <Diff before={asText(kind, before?.body)} after={asText(kind, body)} />}</Data>
    </>
  );
}

/** A change that has only the entries which it removes from a list, or adds to it. */
function Patch({ change: { name, body } }: { change: Change }): VNode {
  const patch = body as { remove?: string[]; remove_rows?: number[]; add?: unknown[] };
  const { add = [], remove_rows: rows = [] } = patch;
  const remove = [...(patch.remove ?? []), ...rows.map((id) => `the row ${id}`)];
  return (
    <Card title={`Entries of list ${name}`}>
      <Diff before={asText("list", { entries: remove })} after={asText("list", { entries: add })} />
    </Card>
  );
}

/** A text need not agree with the value that nodes serve, so an approver reads the value. */
function Difference({ change }: { change: Compared }): VNode {
  if (change.patch) return <Patch change={change} />;
  const { kind, name, body, before, at } = change;
  const challenger = (kind === "rollout" && (body as { changes?: Change[] } | null)?.changes) || [];
  const whole = <Diff before={asText(kind, before?.body)} after={asText(kind, body)} />;
  if (kind === "source") return <Fold title={`Comments and layout of ${name.split("/").at(-1)}`}>{whole}</Fold>;
  return (
    <Card
      title={`${phrase(kind)} ${name}`}
      side={body == null ? <Badge word="critical" text="deleted" /> : !before && <Badge word="draft" text="new" />}
    >
      {challenger.map((change) => (
        <Challenger key={`${change.kind}/${change.name}`} change={change} at={at} />
      ))}
      {challenger.length ? (
        <details>
          <summary>The whole rollout, with its steps</summary>
          {whole}
        </details>
      ) : (
        whole
      )}
    </Card>
  );
}

const STEPS = ["Write", "Backtest", "Approve", "Roll out", "Watch"];

/** The way of a change to all traffic. */
export const Path = ({ at }: { at: number }): VNode => (
  <ol class="path" aria-label="Steps of a change">
    {STEPS.map((title, step) => (
      <li key={title} aria-current={step === at ? "step" : undefined}>
        {title}
      </li>
    ))}
  </ol>
);

function Standing({
  saved: {
    state,
    needs,
    conflicts,
    revision,
    draft: { published, schedule },
  },
}: {
  saved: Saved;
}): VNode {
  if (published) {
    return (
      <Note tone={published.emergency ? "warn" : "good"}>
        {published.by} {published.rollout ? "started its rollout" : "published it"} on <Time at={published.at} />, as{" "}
        <a href={link(["history"], { revision })}>revision {revision}</a>.
        {published.emergency && ` It had no approval, because of an emergency: “${published.emergency}”`}
      </Note>
    );
  }
  if (state === "outdated")
    return (
      <Note tone="warn">
        Somebody has changed{" "}
        {conflicts
          .map(({ name }) => name.split("/").at(-1))
          .filter((it, at, all) => all.indexOf(it) === at)
          .join(", ")}{" "}
        since the draft was saved, so its approvals have ended. The difference is against the objects as they are now.
      </Note>
    );
  if (state === "waiting")
    return <Note>A person with the role {needs} or a stronger one must approve it. Its authors cannot.</Note>;
  if (schedule)
    return (
      <Note>
        The cluster publishes it on <Time at={schedule.at} />, for {schedule.by}.
      </Note>
    );
  return <Note tone="good">{needs ? "It is approved" : "No guard covers it"}, so it can be published.</Note>;
}

function Evidence({
  saved: {
    state,
    draft: { authors, tests_passed, backtest, approvals },
  },
}: {
  saved: Saved;
}): VNode {
  const approvers = approvals.map((it) => (
    <p key={it.at}>
      {it.by}{" "}
      <small>
        {it.role} · <Time at={it.at} />
        {state === "outdated" && " · ended"}
      </small>
    </p>
  ));
  const move = ([without, withDraft]: number[]): string => `${count(without)} → ${count(withDraft)}`;
  return (
    <Card title="Evidence">
      <Facts
        items={[
          ["authors", authors.join(", ")],
          ["approved by", approvers.length ? approvers : "nobody"],
          ["tests", `${count(tests_passed)} passed`],
          [
            "backtest",
            backtest
              ? `${count(backtest.changed)} of ${plural(backtest.decisions, "decision")} of ${backtest.flow} change`
              : "none",
          ],
          ["period", backtest?.period?.map((at) => moment(at, "minute")).join(" to ")],
          ["frauds flagged", backtest && move(backtest.caught)],
          ["false alarms", backtest && falseAlarmChange(backtest.false_alarms, backtest.impact)],
        ]}
      />
      {backtest && !backtest.impact && (
        <Note tone="warn">An older release made this backtest. Run it again to see each outcome and its money.</Note>
      )}
    </Card>
  );
}

function Shown({ saved }: { saved: Saved }): VNode {
  const { name, state, draft } = saved;
  const isOpen = state !== "published";
  const compared = useLoad(() => compare(saved), [draft.content, isOpen, state === "outdated"], {
    isFixed: state !== "outdated",
  });
  // The page follows the catalogue, and nobody must approve what has changed while they were reading.
  const [read, setRead] = useState(draft.content);
  const isRead = read === draft.content;
  const all = useLoad(flows, []).value ?? [];
  const named = draft.changes.map(({ body }) => (body as { flow?: string } | null)?.flow).find(Boolean);
  const flow = all.find((it) => it.name === (route.value.query.flow ?? named)) ?? all[0];
  const comment = (text: string): Promise<unknown> =>
    post("/v1/drafts/{key}/comments", { text }, { key: name }).then(noteSaved);
  return (
    <>
      <Heading
        title={draft.why.split(". ")[0] ?? name}
        about={
          <>
            <span role="status">
              <Badge word={state} text={draft.published?.rollout ? "sent to its rollout" : undefined} />
            </span>{" "}
            {draft.why.split(". ").slice(1).join(". ")} Draft {name}
          </>
        }
      >
        <DraftVerbs
          saved={saved}
          content={isRead && compared.value ? read : undefined}
          flow={flow?.name}
          onSaved={setRead}
        />
      </Heading>
      {!isRead && isOpen && (
        <Note tone="warn">
          {draft.authors.at(-1)} has saved other content since you opened this page.{" "}
          <button class="link" onClick={() => setRead(draft.content)}>
            I have read it again
          </button>
        </Note>
      )}
      {draft.failure && <Note tone="bad">The publication at the set time failed: {draft.failure}</Note>}
      <Path at={isOpen ? (["ready", "scheduled"].includes(state) ? 3 : 2) : 4} />
      <Standing saved={saved} />
      {draft.published?.rollout && <RolloutPage name={name} isPart />}
      {draft.backtest?.impact && (
        <Card title="What the change would have done">
          <Impact impact={draft.backtest.impact} />
        </Card>
      )}
      <div class="aside">
        <div class="stack">
          <Data of={compared}>
            {(changes) => changes.map((change) => <Difference key={`${change.kind}/${change.name}`} change={change} />)}
          </Data>
        </div>
        <div class="stack">
          <Evidence saved={saved} />
          <Comments
            subject={`draft ${name}`}
            written={draft.comments}
            onAdd={isOpen && mayDraft() ? comment : undefined}
          />
        </div>
      </div>
      {flow && isOpen && state !== "outdated" && (
        <Backtest flow={flow} flows={all.map((it) => it.name)} saved={saved} />
      )}
    </>
  );
}

export function DraftPage({ name }: { name: string }): VNode {
  const loaded = useLoad(() => get("/v1/drafts/{key}", { key: name }) as Promise<Saved>, [name]);
  return (
    <>
      {!loaded.value && <Heading title={name} about="Draft" />}
      <Data of={loaded}>{(saved) => <Shown saved={saved} />}</Data>
    </>
  );
}
