// What people do with a saved draft. An approval and a publication name the content that was read.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Api, type Failure, failureOf, may, mayDraft, object, objects, post, remove, session } from "../api";
import { draft as edits } from "../draft";
import { plural } from "../format";
import { useLoad } from "../load";
import { go, link } from "../router";
import {
  editable,
  editInBrowser,
  mergeNewer,
  newName,
  noteSaved,
  type Saved,
  saveDraft,
  storeDraft,
} from "../saved-drafts";
import { Form, Opens } from "../ui/action";
import { type Child, Input, Note } from "../ui/basics";
import { AcceptHarms } from "../ui/harms";
import { Rivals } from "../ui/rivals";
import { Pace, paceOf } from "./ship";

interface Props {
  saved: Saved;
  /** The content that the person has read; absent while the page does not show it. */
  content?: string;
  /** The flow on which a rollout would run. */
  flow?: string;
  onSaved: (content: string) => void;
}

function Verb({
  title,
  look,
  disabled,
  accepts,
  run,
  children,
}: {
  title: string;
  look?: string;
  disabled?: boolean;
  accepts?: boolean;
  run: (accept: string[]) => Promise<unknown>;
  children: Child;
}): VNode {
  return (
    <Opens title={title} look={look} disabled={disabled}>
      {(close) => (
        <Form verb={title} onSubmit={run} accepts={accepts} close={close} disabled={disabled}>
          {children}
        </Form>
      )}
    </Opens>
  );
}

function Publishing({ saved: { name, state, needs, draft }, content = "", flow }: Props): VNode {
  const [pace, setPace] = useState("careful");
  const [others, setOthers] = useState("");
  const changed = draft.changes.filter((it) => it.kind !== "source");
  const canRollOut =
    may("releaser") &&
    !!flow &&
    changed.length > 0 &&
    changed.every((it) => !it.patch && ["rule_set", "flow", "table", "list", "flag", "alias"].includes(it.kind));
  const [time, setTime] = useState("");
  const [emergency, setEmergency] = useState("");
  const [refusal, setRefusal] = useState<Failure>();
  const [accept, setAccept] = useState<string[]>([]);
  const [why, setWhy] = useState("");
  const publish = async (order?: Partial<Api["PublishDraft"]>): Promise<void> => {
    const accepted = accept.length && !order?.at ? { accept, why } : {};
    try {
      noteSaved(await post("/v1/drafts/{key}/publish", { content, ...accepted, ...order }, { key: name }));
    } catch (error) {
      setRefusal(failureOf(error));
      throw error;
    }
  };
  // Traffic can bring a finding after the draft was saved.
  const acceptance = (
    <>
      <AcceptHarms failure={refusal} accepted={accept} onChange={setAccept} />
      {accept.length > 0 && <Input label="Reason" value={why} onChange={setWhy} required maxLength={512} />}
    </>
  );
  const isReady = state === "ready" || state === "scheduled";
  const guards = useLoad(() => objects<{ override_role?: Api["Role"] }>("guard"), []).value;
  const mayOverride = guards?.some((it) => may(it.body.override_role ?? "operator"));
  const mayApprove = may(needs ?? "editor") && !draft.authors.includes(session.value?.name ?? "");
  return (
    <>
      {draft.schedule && (
        <Verb title="Cancel the time" run={() => remove("/v1/drafts/{key}/publish", { key: name }).then(noteSaved)}>
          <p>The draft keeps its approvals, and waits until somebody publishes it.</p>
        </Verb>
      )}
      {state === "waiting" && mayOverride && (
        <Verb title="Override" look="danger" disabled={!content} run={() => publish({ emergency })}>
          <Note tone="warn">
            This publishes the draft at once, without an approval. It raises an alert with your name and your reason.
          </Note>
          <Rivals changes={changed} />
          <Input label="The emergency" value={emergency} onChange={setEmergency} required autofocus maxLength={2_000} />
          {acceptance}
        </Verb>
      )}
      {state !== "outdated" &&
        mayApprove &&
        !draft.approvals.some((it) => it.by === session.value?.name && isReady) && (
          <Verb
            title="Approve"
            look={isReady ? undefined : "primary"}
            disabled={!content}
            run={() => post("/v1/drafts/{key}/approve", { content }, { key: name }).then(noteSaved)}
          >
            <p>
              You approve the change that this page shows. The approval ends if the draft or one of its objects changes.
            </p>
          </Verb>
        )}
      {isReady && (
        <>
          <Verb title="Publish at a time" disabled={!content} run={() => publish({ at: new Date(time).toISOString() })}>
            <Input
              label={`Time in ${Intl.DateTimeFormat().resolvedOptions().timeZone}`}
              type="datetime-local"
              value={time}
              onChange={setTime}
              required
              autofocus
            />
            <p>The cluster then publishes the draft under your name, unless one of its objects has changed.</p>
            <Rivals changes={changed} />
          </Verb>
          {canRollOut && (
            <Verb
              title="Roll out"
              look="primary"
              disabled={!content}
              run={() => publish({ rollout: paceOf(flow, pace, others) })}
            >
              <Pace flow={flow} changes={changed} pace={[pace, setPace]} others={[others, setOthers]} />
              {acceptance}
            </Verb>
          )}
          <Verb title="Publish now" look={canRollOut ? undefined : "primary"} disabled={!content} run={() => publish()}>
            <Note tone="warn">Every node serves the change at once.</Note>
            <Rivals changes={changed} />
            {acceptance}
          </Verb>
        </>
      )}
    </>
  );
}

/** A rollout that has ended cannot start again once a colleague has changed the same object. */
function Again({ saved }: { saved: Saved }): VNode | null {
  const phase = useLoad(() => object<{ phase: string }>("rollout_state", saved.name), []).value?.body.phase;
  const save = async (accept: string[]): Promise<void> => {
    // After a change by the API, the text can differ everywhere.
    const values = saved.draft.changes.filter((it) => it.kind !== "source");
    const changes = await mergeNewer(saved).catch(() =>
      mergeNewer({ ...saved, draft: { ...saved.draft, changes: values } }),
    );
    if (!changes.length) throw new Error("This change is served already.");
    await saveDraft(newName([saved]), saved.draft.why, changes, { accept });
  };
  if (phase !== "failed" && phase !== "rolled_back") return null;
  return (
    <Verb title="Merge into a new draft" accepts run={save}>
      <p>This makes the same change to what is served now. The new draft needs its own approval.</p>
    </Verb>
  );
}

export function DraftVerbs(props: Props): VNode | null {
  const { saved, content, onSaved } = props;
  const { name, state, draft } = saved;
  if (!mayDraft()) return null;
  if (state === "published") return draft.published?.rollout ? <Again saved={saved} /> : null;
  const saveAgain = async (accept: string[]): Promise<void> =>
    onSaved((await storeDraft(name, draft.why, await mergeNewer(saved), content, accept)).draft.content);
  const mayReplace = may("editor") || (!draft.schedule && draft.authors.includes(session.value?.name ?? ""));
  return (
    <>
      {mayReplace && (
        <Verb
          title="Discard"
          look="danger"
          run={() =>
            remove("/v1/drafts/{key}", { key: name })
              .then(noteSaved)
              .then(() => go(link(["drafts"])))
          }
        >
          <p>This deletes the draft with its comments and approvals, for everybody.</p>
        </Verb>
      )}
      {editable(saved) && (
        <Verb title="Edit" run={() => editInBrowser(saved)}>
          <p>
            This copies the draft to the page My edits. Save it there under {mayReplace ? "the same" : "another"} name.
          </p>
          {edits.value.length > 0 && (
            <Note tone="warn">You lose your edits of {plural(edits.value.length, "object")} in this browser.</Note>
          )}
        </Verb>
      )}
      {state === "outdated" && mayReplace && (
        <Verb title="Merge" look="primary" disabled={!content} accepts run={saveAgain}>
          <p>This adds the newer changes to the draft. It fails if both alter the same place.</p>
          <p>You become an author. The draft needs a new backtest and new approvals.</p>
        </Verb>
      )}
      {may("editor") && <Publishing {...props} />}
    </>
  );
}
