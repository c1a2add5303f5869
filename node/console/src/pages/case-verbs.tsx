// What a reviewer does with a case. Each verb has a key, and Enter confirms those that are final.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Api, type Failure, failureOf, get, newId, post } from "../api";
import { type Case, caseLink, describeReview, goWithNotice, hasMoved, isMine, takeNext, useLease } from "../cases";
import { plural, words } from "../format";
import { useLoad } from "../load";
import { flowOf } from "../objects";
import { link, route } from "../router";
import { setTyped, typed } from "../typed";
import { Form, Opens } from "../ui/action";
import { Area, Input, Note, Select, toneOf } from "../ui/basics";
import { Shortcut } from "../ui/shortcut";
import { confirmEarlier, defer, lastResult, pending, setUnconfirmed, takeBack, unconfirmed, UNDO_MS } from "../undo";
import { resolutionOf } from "../wording";
import { Assign } from "./case-assign";
import { CaseHits, countOpen, type Hit, hitsOf } from "./case-hits";
import { Reopen } from "./case-reopen";
import { NextCase } from "./queues";

type Context = Api["CaseContext"];
type Findings = Pick<Api["ResolveRequest"], "list" | "code">;
const LABELS: Record<string, string> = { positive: "the label fraud", negative: "the label good", unknown: "no label" };
/** From this score a name is all but the listed one, so an auditor will ask why the hit is false. */
const CLOSE_MATCH_SCORE = 0.95;

function ResolveForm({
  context,
  reason,
  dismissed,
  resolve,
  close,
}: {
  context: Context;
  reason: string;
  dismissed: Hit[];
  resolve: (findings: Findings) => Promise<void>;
  close: () => void;
}): VNode {
  const [list, setList] = useState("");
  const [time, setTime] = useState("30d");
  const [fields, setFields] = useState("");
  const [code, setCode] = useState("");
  const listing = { name: list, for: time, fields: fields.match(/\w+/g) ?? undefined };
  // An account in a list of cards would block nothing, so the form begins with the fields that rules look up.
  const lookedUp = (name: string): string[] => context.lookups?.[name] ?? [];
  const chooseList = (name: string): void => {
    const read = lookedUp(name)
      .filter((it) => context.decision?.input[it] != null)
      .join(", ");

    setList(name);
    setFields(read === flowOf(context.case.flow)?.unit ? "" : read);
  };
  const unread = listing.fields?.filter((it) => lookedUp(list).length > 0 && !lookedUp(list).includes(it)) ?? [];
  const lists = (context.case.unit_hash && context.queue.lists) || [];
  const needsCode = !!context.case.sampled && context.queue.reasons?.[reason] !== "unknown";
  const subject = `case ${context.case.id}`;
  const needsNote = dismissed.some((hit) => (hit.comparison?.score ?? 0) >= CLOSE_MATCH_SCORE);
  const label = context.queue.reasons?.[reason];
  const openCount = countOpen(context, dismissed);
  const hasUnseenHits = label === "negative" && openCount > 0;
  return (
    <Form
      verb="Resolve"
      disabled={hasUnseenHits || (needsNote && !typed(subject).trim())}
      autofocus
      close={close}
      onSubmit={() => resolve({ list: list ? listing : undefined, code: code.trim() || undefined })}
    >
      <p>
        This reason gives {LABELS[context.queue.reasons?.[reason] ?? ""]} to{" "}
        {plural(context.case.decisions.length, "decision")} of case {context.case.id}.{" "}
        {dismissed.length > 0 && `It dismisses ${plural(dismissed.length, "hit")}. `}You have {UNDO_MS / 1_000} seconds
        to undo it. {typed(subject).trim() && "Your typed note is added."}
      </p>
      {hasUnseenHits && (
        <Note tone="bad">
          This case has {plural(openCount, "open hit")}. To accept it, first dismiss each false hit in the table of
          hits.
        </Note>
      )}
      {label === "positive" && openCount > 0 && (
        <Note tone="warn">This reason confirms {plural(openCount, "hit")} as true.</Note>
      )}
      {needsNote && (
        <Area
          label="Why this close match is false"
          rows={3}
          value={typed(subject)}
          onChange={(text) => setTyped(subject, text)}
        />
      )}
      {needsCode && (
        <Input label="The right code, for the random sample" value={code} onChange={setCode} required autofocus />
      )}
      {!needsCode && Boolean(context.decision?.decision.classification) && (
        <Input label="The right code, if the class is wrong" value={code} onChange={setCode} />
      )}
      {lists.length > 0 && (
        <div class="row fields">
          <Select label="Add to a list" value={list} onChange={chooseList} options={[["", "no"], ...lists]} />
          {list && <Input label="Fields to list; the unit if empty" value={fields} onChange={setFields} />}
          {list && <Input label="Time, such as 12h or 30d" value={time} onChange={setTime} required />}
        </div>
      )}
      {unread.length > 0 && (
        <Note tone="warn">
          The flow looks up {lookedUp(list).join(" and ")} in this list, so a listed {unread.join(" or ")} may stop
          nothing.
        </Note>
      )}
      {list &&
        context.allowed_by?.map((rule) => (
          <Note key={rule} tone="warn">
            The allow rule “{words(rule)}” hit this case, and overrides a list rule that only declines. Ask an editor to
            stop allowing this customer.
          </Note>
        ))}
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

type Props = { context: Context; reload: (failure?: Failure) => void };

/** The verbs and the hits. `reload` reads the case again, and shows the failure that made it necessary. */
export function CaseVerbs({ context, reload }: Props): VNode {
  const [chosen, choose] = useState<string[]>([]);
  const hits = hitsOf(context).filter((hit) => chosen.includes(hit.key));
  return (
    <>
      <Verbs context={context} reload={reload} dismissed={hits} />
      <CaseHits context={context} chosen={chosen} choose={isMine(context.case) ? choose : undefined} />
    </>
  );
}

function Verbs({ context, reload, dismissed }: Props & { dismissed: Hit[] }): VNode {
  const { case: found, queue } = context;
  const finish = useLease(context, reload);
  const fail = (error: unknown): void => reload(failureOf(error));
  // The dialog closes if the case has changed, so that the reviewer reads it before another try.
  const goOn = (step: Promise<Case>, result: (after: Case) => string): Promise<void> =>
    step.then(
      (after) => takeNext(found.queue, `Case ${found.id} ${result(after)}.`),
      (error: unknown) => (hasMoved(failureOf(error)) ? fail(error) : Promise.reject(error)),
    );
  const addTypedNote = async (): Promise<void> => {
    const text = typed(`case ${found.id}`);
    if (text.trim()) await post("/v1/cases/{key}/notes", { text }, { key: found.id });
    setTyped(`case ${found.id}`, "");
  };
  const resolve = async (reason: string, findings: Findings): Promise<void> => {
    await addTypedNote();
    const dismiss = dismissed.map(({ party, entry_id, list, field }) => ({ party, entry_id, list, field }));
    const review = {
      reason,
      ...findings,
      dismiss: dismiss.length ? dismiss : undefined,
      decisions_seen: found.decisions.length,
    };
    const result = (after: Case): string => describeReview(after, reason);
    const now = await get("/v1/cases/{key}", { key: found.id });
    // A refusal must come while the case is on the screen, and an ended lease would bring the case again.
    const isInDoubt =
      !isMine(now) ||
      now.decisions.length !== found.decisions.length ||
      Date.parse(now.lease?.until ?? "") < Date.now() + 2 * UNDO_MS;
    if (isInDoubt) return goOn(finish("resolve", review), result);
    const send = async (): Promise<string> => `Case ${found.id} ${result(await finish("resolve", review))}.`;
    await defer({ id: found.id, address: caseLink(found), reason, send });
    await takeNext(found.queue, "", true);
  };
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
        <Reopen found={found} />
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
            title={`Resolve as ${resolutionOf(reason)}`}
            look={`toned ${toneOf(queue.reasons?.[reason] ?? "")}`}
            shortcut={at < 9 ? String(at + 1) : undefined}
          >
            {(close) => (
              <ResolveForm
                context={context}
                reason={reason}
                dismissed={dismissed}
                resolve={(findings) => resolve(reason, findings)}
                close={close}
              />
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
              onSubmit={() =>
                goOn(
                  addTypedNote().then(() => finish("escalate")),
                  () => "is escalated",
                )
              }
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
        <Assign found={found} onDone={() => reload()} />
        <button aria-keyshortcuts="R" onClick={release}>
          Release
          <Shortcut name="R" />
        </button>
      </div>
    </div>
  );
}

/** The review that can still be undone, and those that the node has refused. It shows on every page. */
export function Reviews(): VNode {
  useLoad(confirmEarlier, [], { everyMs: 3_000, isFixed: true });
  const undo = async (): Promise<void> => {
    const review = takeBack();
    if (!review) return;
    setUnconfirmed(review.id);
    const [page, , next] = route.value.parts;
    // If this fails, the lease ends by itself.
    if (page === "cases" && next && Number(next) !== review.id)
      await post("/v1/cases/{key}:release", {}, { key: Number(next) }).catch(() => undefined);
    goWithNotice(review.address, `Case ${review.id} is not resolved, and is still yours.`);
  };
  return (
    <div class="toasts stack" role="status">
      {unconfirmed()
        .filter((it) => it.cause)
        .map((it) => (
          <Note key={it.id} tone="bad">
            Your review of case {it.id} is not confirmed. {it.cause}{" "}
            <a href={it.address} onClick={() => setUnconfirmed(it.id)}>
              Open the case
            </a>
          </Note>
        ))}
      {pending.value ? (
        <Note>
          Resolving case {pending.value.id} as {resolutionOf(pending.value.reason)}…{" "}
          <button aria-keyshortcuts="U" onClick={() => void undo()}>
            Undo
            <Shortcut name="U" />
          </button>
        </Note>
      ) : (
        lastResult.value && <Note>{lastResult.value}</Note>
      )}
    </div>
  );
}
