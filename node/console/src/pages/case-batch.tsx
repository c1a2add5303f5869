// Resolving or assigning several cases. Each case gets its own requests, and so its own checks and result.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Api, failureOf, newId, post, session } from "../api";
import { type Case, describeReview, isMine } from "../cases";
import { plural, words } from "../format";
import { Form, Opens } from "../ui/action";
import { Note, Select } from "../ui/basics";
import { flush } from "../undo";
import { AssignForm, assign } from "./case-assign";

/** Changes one case, and returns the end of a sentence about it. */
type Step = (found: Case) => Promise<string>;

interface Result {
  id: number;
  text: string;
  hasFailed: boolean;
}

async function resolve(found: Case, reason: string): Promise<string> {
  const path = { key: found.id };
  const taken = await post("/v1/cases/{key}:take", { request_id: newId() }, path);
  const lease = taken.lease?.id;

  try {
    // The node refuses the review if a decision has joined since the case was selected.
    const review = { reason, lease, decisions_seen: found.decisions.length };
    return describeReview(await post("/v1/cases/{key}:resolve", review, path), reason);
  } catch (error) {
    // If this fails too, the lease ends by itself.
    if (!isMine(found)) await post("/v1/cases/{key}:release", { lease }, path).catch(() => undefined);
    throw error;
  }
}

interface ResolveProps {
  cases: Case[];
  queue: Api["QueueDefinition"];
  run: (step: Step) => Promise<void>;
  close: () => void;
}

function ResolveForm({ cases, queue, run, close }: ResolveProps): VNode {
  const [reason, setReason] = useState("");
  const reasons = Object.keys(queue.reasons ?? {}).map((name): [string, string] => [name, words(name)]);
  const decisions = cases.flatMap((found) => found.decisions);

  return (
    <Form verb="Resolve" disabled={!reason} close={close} onSubmit={() => run((found) => resolve(found, reason))}>
      <Select label="Reason" value={reason} onChange={setReason} options={[["", "choose one"], ...reasons]} />
      <p>
        This reason applies to {plural(cases.length, "case")} with {plural(decisions.length, "decision")}. It adds
        nobody to a list. To correct a resolution, reopen its case.
      </p>
    </Form>
  );
}

interface Props {
  listed: Case[];
  selected: Case[];
  select: (cases: Case[]) => void;
  queue: Api["QueueDefinition"];
  onDone: () => void;
}

export function CaseBatch({ listed, selected, select, queue, onDone }: Props): VNode {
  const [results, setResults] = useState<Result[]>([]);

  const run = async (step: Step): Promise<void> => {
    await flush();

    const done: Result[] = [];
    for (const found of selected) {
      const { id } = found;
      try {
        done.push({ id, text: `Case ${id} ${await step(found)}.`, hasFailed: false });
      } catch (error) {
        done.push({ id, text: `Case ${id} failed: ${failureOf(error).message}`, hasFailed: true });
      }
    }

    setResults(done);
    select([]);
    onDone();
  };
  const assignAll = (to: string): Promise<void> =>
    run(async (found) => `is assigned to ${(await assign(found, to)).assignee ?? "nobody"}`);

  const succeeded = results.filter((result) => !result.hasFailed);
  const failed = results.filter((result) => result.hasFailed);
  return (
    <>
      {listed.length > 0 && (
        <div class="row">
          <button onClick={() => select(selected.length ? [] : listed)}>
            {selected.length ? "Select none" : "Select all"}
          </button>
          {session.value?.reviews && (
            <Opens title="Resolve selected" disabled={!selected.length}>
              {(close) => <ResolveForm cases={selected} queue={queue} run={run} close={close} />}
            </Opens>
          )}
          <Opens title="Assign selected" disabled={!selected.length}>
            {(close) => <AssignForm cases={selected} onAssign={assignAll} close={close} />}
          </Opens>
          {selected.length > 0 && <small>{plural(selected.length, "case")} selected</small>}
        </div>
      )}
      <div role="status" class="notice stack">
        {succeeded.length > 0 && <Note>{succeeded.map((result) => result.text).join(" ")}</Note>}
        {failed.map((result) => (
          <Note key={result.id} tone="bad">
            {result.text}
          </Note>
        ))}
      </div>
    </>
  );
}
