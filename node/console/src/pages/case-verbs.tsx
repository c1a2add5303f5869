// What a reviewer does with a case. Each verb has a key, and Enter confirms those that are final.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Api, type Failure, failureOf, newId, post } from "../api";
import { type Case, goWithNotice, hasMoved, isMine, takeNext, useLease } from "../cases";
import { plural, words } from "../format";
import { link } from "../router";
import { Form, Opens } from "../ui/action";
import { Input, Select } from "../ui/basics";
import { Shortcut } from "../ui/shortcut";
import { NextCase } from "./queues";

type Context = Api["CaseContext"];
const LABELS: Record<string, string> = { positive: "the label fraud", negative: "the label good", unknown: "no label" };
const RESULTS: Record<Case["state"], string> = {
  open: "is open",
  resolved: "is resolved",
  second_review: "waits for a second reviewer",
  disputed: "is disputed, and waits for a final review",
};

function ResolveForm({
  context,
  reason,
  resolve,
  close,
}: {
  context: Context;
  reason: string;
  resolve: (list?: Api["Listing"]) => Promise<void>;
  close: () => void;
}): VNode {
  const [list, setList] = useState("");
  const [time, setTime] = useState("30d");
  const lists = (context.case.unit_hash && context.queue.lists) || [];
  return (
    <Form verb="Resolve" autofocus close={close} onSubmit={() => resolve(list ? { name: list, for: time } : undefined)}>
      <p>
        This reason gives {LABELS[context.queue.reasons?.[reason] ?? ""]} to{" "}
        {plural(context.case.decisions.length, "decision")} of case {context.case.id}. You cannot undo a review.
      </p>
      {lists.length > 0 && (
        <div class="row fields">
          <Select label="Add the unit to a list" value={list} onChange={setList} options={[["", "no"], ...lists]} />
          {list && <Input label="Time, such as 12h or 30d" value={time} onChange={setTime} required />}
        </div>
      )}
      <small>
        <kbd>Enter</kbd> resolves it and takes the next case. <kbd>Esc</kbd> cancels.
        {lists.length > 0 && (
          <>
            {" "}
            <kbd>Shift Tab</kbd> goes to the list, and <kbd>Tab</kbd> back.
          </>
        )}
      </small>
    </Form>
  );
}

/** The verbs. `reload` reads the case again, and shows the failure that made it necessary. */
export function CaseVerbs({ context, reload }: { context: Context; reload: (failure?: Failure) => void }): VNode {
  const { case: found, queue } = context;
  const finish = useLease(context, reload);
  const fail = (error: unknown): void => reload(failureOf(error));
  // The dialog closes if the case has changed, so that the reviewer reads it before another try.
  const goOn = (step: Promise<Case>, result: (after: Case) => string): Promise<void> =>
    step.then(
      (after) => takeNext(found.queue, `Case ${found.id} ${result(after)}.`),
      (error: unknown) => (hasMoved(failureOf(error)) ? fail(error) : Promise.reject(error)),
    );
  const resolve = (reason: string, list?: Api["Listing"]): Promise<void> =>
    goOn(
      finish("resolve", { reason, list, decisions_seen: found.decisions.length }),
      ({ state }) => RESULTS[state] + (state === "resolved" ? ` as ${words(reason)}` : ""),
    );
  const release = (): void =>
    void finish("release").then(
      () => goWithNotice(link(["cases", found.queue]), `Case ${found.id} is back in the queue.`),
      fail,
    );
  const take = (): void =>
    void post("/v1/cases/{key}:take", { request_id: newId() }, { key: found.id }).then(() => reload(), fail);
  if (!isMine(found)) {
    return (
      <div class="row verbs">
        {found.state !== "resolved" && (
          <button aria-keyshortcuts="T" onClick={take}>
            Take this case
            <Shortcut name="T" />
          </button>
        )}
        <NextCase queue={found.queue} shortcut="N" />
        <a class="button" aria-keyshortcuts="Q" href={link(["cases", found.queue])}>
          Queue
          <Shortcut name="Q" />
        </a>
      </div>
    );
  }
  return (
    <div class="head verbs">
      <div class="row">
        {Object.keys(queue.reasons ?? {}).map((reason, at) => (
          <Opens
            key={reason}
            title={`Resolve as ${words(reason)}`}
            look="primary"
            shortcut={at < 9 ? String(at + 1) : undefined}
          >
            {(close) => (
              <ResolveForm context={context} reason={reason} resolve={(list) => resolve(reason, list)} close={close} />
            )}
          </Opens>
        ))}
      </div>
      <div class="row">
        <Opens title="Escalate" shortcut="E">
          {(close) => (
            <Form
              verb="Escalate"
              autofocus
              close={close}
              onSubmit={() => goOn(finish("escalate"), () => "is escalated")}
            >
              <p>
                Case {found.id} goes to {queue.escalate_to ? `the queue ${queue.escalate_to}` : "another reviewer"},
                with its notes.
              </p>
              <small>
                <kbd>Enter</kbd> escalates it and takes the next case. <kbd>Esc</kbd> cancels.
              </small>
            </Form>
          )}
        </Opens>
        <button aria-keyshortcuts="R" onClick={release}>
          Release
          <Shortcut name="R" />
        </button>
      </div>
    </div>
  );
}
