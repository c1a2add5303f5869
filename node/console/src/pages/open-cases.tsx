// The form that opens cases for the decisions of a search or of a recall.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Api, get, post } from "../api";
import { goWithNotice } from "../cases";
import { count, plural } from "../format";
import { useLoad } from "../load";
import { link } from "../router";
import { Form } from "../ui/action";
import { Data, Empty, Gaps, Note, Select } from "../ui/basics";

export const IDS_MAX = 1_000;
export interface Chosen {
  ids: string[];
  coverage?: Api["DecisionPage"];
}

/** `usual` is the queue of the decisions' flow. */
export function OpenCases({
  find,
  usual,
  close,
}: {
  find: () => Promise<Chosen>;
  usual?: string;
  close: () => void;
}): VNode {
  const loaded = useLoad(() => Promise.all([find(), get("/v1/queues")]), [], { isFixed: true });
  const [picked, setPicked] = useState(usual);
  return (
    <Data of={loaded}>
      {([{ ids, coverage }, { queues }]) => {
        // An implicit queue is listed only while it has cases.
        const names = [...new Set([...queues.map((it) => it.definition.queue ?? ""), ...(usual ? [usual] : [])])];
        const queue = picked ?? names[0];
        if (!queue)
          return (
            <Empty>
              There is no queue yet. <a href="#/rules?tab=queue">Create one first.</a>
            </Empty>
          );
        if (ids.length > IDS_MAX)
          return (
            <Note tone="warn">
              These are more than {count(IDS_MAX)} decisions. Choose fewer, or run <code>verdict cases open</code> with{" "}
              <code>--limit</code>.
            </Note>
          );
        const open = async (): Promise<void> => {
          const { cases, known, not_found } = await post(
            "/v1/queues/{key}/cases",
            {
              decision_ids: ids,
            },
            { key: queue },
          );
          const left = [
            known.length && `${count(known.length)} with a case already`,
            not_found.length && `${count(not_found.length)} not found`,
          ].filter(Boolean);
          goWithNotice(
            link(["cases", queue]),
            `Opened or extended ${plural(cases.length, "case")}.${left.length ? ` Decisions left out: ${left.join(", ")}.` : ""}`,
          );
        };
        return (
          <Form
            verb={`Open cases for ${plural(ids.length, "decision")}`}
            onSubmit={open}
            close={close}
            disabled={!ids.length}
          >
            {coverage && <Gaps of={coverage} />}
            <Select label="Queue" value={queue} onChange={setPicked} options={names} />
            <p>The decisions of one unit share a case. A decision that has a case gets no second one.</p>
          </Form>
        );
      }}
    </Data>
  );
}
