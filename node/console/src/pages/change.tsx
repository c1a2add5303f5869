// A person's edits: their diff, check and backtest, and the ways to ship them.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Api, type Failure, failureOf, get, may, mayDraft } from "../api";
import { asText, draft, type Edit, readDraft, readOriginal, setDraft, setEdit, useCheck } from "../draft";
import { words } from "../format";
import { useLoad } from "../load";
import { merge } from "../merge";
import { flows } from "../objects";
import { go, link, objectLink, route } from "../router";
import { newName, saveDraft } from "../saved-drafts";
import { Action, DraftName, Form, Opens } from "../ui/action";
import { Card, Data, download, Empty, Failed, FilePicker, Heading, Input, Note } from "../ui/basics";
import { Diff } from "../ui/diff";
import { Backtest } from "./backtest";
import { Remarks } from "./object";
import { StartExperiment, StartRollout } from "./ship";

function Conflict({ edit }: { edit: Edit }): VNode {
  const { kind, name } = edit;
  const loaded = useLoad(
    () => Promise.all([readOriginal(kind, name), get("/v1/history", { kind, name, limit: 5, bodies: false })]),
    [kind, name],
  );
  return (
    <Data of={loaded}>
      {([theirs, { entries }]) => {
        const merged = merge(edit.before, edit.after, theirs.before);
        const authors = entries
          .filter((entry) => entry.revision > edit.revision)
          .map((entry) => `${entry.author} (“${entry.why}”)`);
        return (
          <>
            <Note tone="warn">
              {authors.join(", ") || "Somebody"} changed this after you began.{" "}
              {merged ? "Both changes fit together." : "Your edit cannot be merged: start again from their version."}
            </Note>
            <h3>Their change</h3>
            <Diff before={asText(kind, edit.before)} after={asText(kind, theirs.before)} />
            {merged && (
              <div>
                <button class="primary" onClick={() => setEdit({ ...edit, ...theirs }, merged)}>
                  Keep both changes
                </button>
              </div>
            )}
            <h3>Your change</h3>
          </>
        );
      }}
    </Data>
  );
}

function OpenDraft(): VNode {
  const [failure, setFailure] = useState<Failure>();
  const open = (file: File): void =>
    void file
      .text()
      .then((text) => setDraft(readDraft(text)))
      .catch((error: unknown) => setFailure(failureOf(error)));
  return (
    <Card>
      <Empty>
        You have no edits. Edit a <a href="#/rules">rule</a>, a table, a list or a <a href="#/flags">flag</a>, and it
        appears here.
      </Empty>
      <FilePicker label="Or open downloaded edits" onPick={([file]) => file && open(file)} />
      <Failed failure={failure} />
    </Card>
  );
}

function SaveForm({ changes, close }: { changes: Api["ObjectChange"][]; close: () => void }): VNode {
  const origin = draft.value.find((edit) => edit.origin)?.origin;
  const [name, setName] = useState(() => origin?.name ?? newName(changes));
  const [why, setWhy] = useState(origin?.why ?? "");
  return (
    <Form
      verb="Save as a draft"
      close={close}
      disabled={!changes.length}
      accepts
      onSubmit={(accept) => saveDraft(name, why, changes, { origin, accept }).then(() => setDraft([]))}
    >
      <DraftName value={name} onChange={setName} origin={origin?.name} />
      <Input
        label="Reason"
        value={why}
        onChange={setWhy}
        required
        maxLength={512}
        placeholder="It goes into the history."
      />
      <p>
        Your edits move from this browser to the cluster, where others can read and approve them. Nothing is published.
      </p>
    </Form>
  );
}

export function ChangePage(): VNode {
  const edits = draft.value;
  const checked = useCheck();
  const all = useLoad(flows, []).value ?? [];
  const changes = (checked.isCurrent && checked.value?.changes) || [];
  const named = changes.map((change) => change.body?.flow).find((flow) => typeof flow === "string");
  const flow = all.find((it) => it.name === (route.value.query.flow ?? named)) ?? all[0];
  const published = (revision: number): void => {
    setDraft([]);
    go(link(["history"], { revision }));
  };
  return (
    <>
      <Heading title="My edits" about={"They stay in this browser until you publish them, or save them as a draft."}>
        {edits.length > 0 && <button onClick={() => download("edits.json", JSON.stringify(edits))}>Download</button>}
        {edits.length > 0 && mayDraft() && (
          <Opens title="Save as a draft" look={may("editor") ? undefined : "primary"} disabled={!changes.length}>
            {(close) => <SaveForm changes={changes} close={close} />}
          </Opens>
        )}
        {edits.length > 0 && may("editor") && (
          <>
            <Action
              title="Publish now"
              disabled={!changes.length}
              route="/v1/changes"
              body={{ changes }}
              words={["apply", "DIR"]}
              isShown
              onDone={published}
              onDrafted={() => setDraft([])}
            >
              <Note tone="warn">Every node serves the change at once, to all traffic.</Note>
            </Action>
            {flow && <StartExperiment flow={flow} changes={changes} />}
            {flow && may("releaser") && <StartRollout flow={flow} changes={changes} />}
          </>
        )}
      </Heading>
      {!edits.length && <OpenDraft />}
      {edits.length > 0 && (
        <div class="aside">
          <div class="stack">
            {edits.map((edit) => (
              <Card
                key={`${edit.kind}/${edit.name}`}
                title={`${words(edit.kind)} ${edit.name}`}
                side={
                  <>
                    <a class="button" href={objectLink(edit.kind, edit.name)}>
                      Edit
                    </a>
                    <button
                      class="danger"
                      onClick={() => confirm(`Discard your edits of ${edit.name}?`) && setEdit(edit, edit.before)}
                    >
                      Discard
                    </button>
                  </>
                }
              >
                {checked.value?.conflicts.some(({ kind, name }) => kind === edit.kind && name === edit.name) && (
                  <Conflict edit={edit} />
                )}
                <Diff before={asText(edit.kind, edit.before)} after={asText(edit.kind, edit.after)} />
              </Card>
            ))}
          </div>
          <Remarks checked={checked} of={edits} />
        </div>
      )}
      {flow && (edits.length > 0 || route.value.query.backtest) && (
        <Backtest flow={flow} flows={all.map((it) => it.name)} changes={changes} />
      )}
    </>
  );
}
