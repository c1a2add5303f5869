// The form that closes a queue's cases by a filter, without a label.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Api, get, post } from "../api";
import { goWithNotice } from "../cases";
import { count, plural } from "../format";
import { useLoad } from "../load";
import { link } from "../router";
import { Form } from "../ui/action";
import { Data, Input, Select } from "../ui/basics";

type Counts = Omit<Api["ClosedCases"], "next">;

const AGES: [string, string][] = [
  ["", "any age"],
  ["1h", "1 hour"],
  ["1d", "1 day"],
  ["7d", "7 days"],
  ["30d", "30 days"],
];

/** Sends a request for each page of the queue, and sums the results. */
async function closePages(key: string, request: Api["CloseCases"], onPage?: (closed: number) => void): Promise<Counts> {
  const all: Counts = { closed: 0, kept_with_hit: 0, kept_in_review: 0, kept_sampled: 0 };
  let cursor: string | null | undefined;
  do {
    const page = await post("/v1/queues/{key}/close", { ...request, cursor }, { key });
    for (const name of Object.keys(all) as (keyof Counts)[]) all[name] += page[name];
    onPage?.(all.closed);
    cursor = page.next;
  } while (cursor);
  return all;
}

function describeKept(counts: Counts): string {
  const kept = [
    counts.kept_with_hit && `${count(counts.kept_with_hit)} with a sanctions hit or a link to a terminated merchant`,
    counts.kept_in_review && `${count(counts.kept_in_review)} in review`,
    counts.kept_sampled && `${count(counts.kept_sampled)} of a random sample`,
  ].filter(Boolean);
  return kept.length ? `These stay open: ${kept.join(", ")}.` : "";
}

const toTime = (local: string): string | undefined => (local ? new Date(local).toISOString() : undefined);

export function CloseCases({ queue, close }: { queue: string; close: () => void }): VNode {
  const [age, setAge] = useState("");
  const [since, setSince] = useState("");
  const [until, setUntil] = useState("");
  const [like, setLike] = useState("");
  const [loss, setLoss] = useState("");
  const [why, setWhy] = useState("");
  const [progress, setProgress] = useState(0);

  const countCases = async (): Promise<{ filter: Api["CloseCases"]; counts: Counts }> => {
    const filter = {
      older_than: age || undefined,
      since: toTime(since),
      until: toTime(until),
      pattern: like ? (await get("/v1/cases/{key}", { key: Number(like) })).pattern : undefined,
      expected_loss_max: loss ? Math.floor(Number(loss)) : undefined,
    };
    return { filter, counts: await closePages(queue, { ...filter, dry_run: true }) };
  };
  const counted = useLoad(countCases, [queue, age, since, until, like, loss], { delayMs: 400, isFixed: true });

  const submit = async (): Promise<void> => {
    if (!counted.value) return;
    const counts = await closePages(queue, { ...counted.value.filter, why }, setProgress);

    // A deleted queue ends with its last case.
    const { queues } = await get("/v1/queues");
    const isListed = queues.some((backlog) => backlog.definition.queue === queue);
    const text = `Closed ${plural(counts.closed, "case")} without a label. ${describeKept(counts)}`;
    goWithNotice(link(isListed ? ["cases", queue] : ["cases"]), text.trim());
  };

  const matching = counted.value?.counts.closed ?? 0;
  return (
    <Form verb={`Close ${plural(matching, "case")}`} onSubmit={submit} close={close} disabled={!matching}>
      <Select label="Older than" value={age} onChange={setAge} options={AGES} />
      <Input label="Decisions from" type="datetime-local" value={since} onChange={setSince} />
      <Input label="Decisions before" type="datetime-local" value={until} onChange={setUntil} />
      <Input label="Same reason codes as case" type="number" value={like} onChange={setLike} />
      <Input label="Expected loss at most" type="number" value={loss} onChange={setLoss} />
      <Input
        label="Reason"
        value={why}
        onChange={setWhy}
        required
        maxLength={200}
        placeholder="It goes into the audit."
      />
      <Data of={counted}>
        {({ counts }) => (
          <p>
            This closes {plural(counts.closed, "case")} without a label. Your application gets a resolution with the
            reason <code>closed</code> for each. {describeKept(counts)}
          </p>
        )}
      </Data>
      <p role="status">{progress > 0 && `Closed so far: ${count(progress)}.`}</p>
    </Form>
  );
}
