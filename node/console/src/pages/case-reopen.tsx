// The reopening of a resolved case, and the links between the old case and the new one.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { post } from "../api";
import { type Case, caseLink, goWithNotice } from "../cases";
import { link } from "../router";
import { Form, Opens } from "../ui/action";
import { Input, Note, Time } from "../ui/basics";

function ReopenForm({ found, close }: { found: Case; close: () => void }): VNode {
  const [reason, setReason] = useState("");
  const lists = [...new Set(found.reviews.flatMap((review) => review.list?.name ?? []))];

  const reopen = async (): Promise<void> => {
    const reopened = await post("/v1/cases/{key}:reopen", { reason }, { key: found.id });
    goWithNotice(caseLink(reopened.case), [`Case ${found.id} is reopened.`, ...reopened.not_undone].join(" "));
  };
  return (
    <Form verb="Reopen" close={close} onSubmit={reopen}>
      <p>
        This takes back the label of case {found.id}
        {lists.length > 0 && ` and its entries in ${lists.join(" and ")}`}. A new case gets its decisions and notes.
      </p>
      <Input label="Reason" value={reason} onChange={setReason} required autofocus maxLength={200} />
      <small>Your application can read the reason, so leave personal data out.</small>
    </Form>
  );
}

export const Reopen = ({ found }: { found: Case }): VNode | null =>
  found.state === "resolved" && !found.reopened ? (
    <Opens title="Reopen">{(close) => <ReopenForm found={found} close={close} />}</Opens>
  ) : null;

export function Reopenings({ found }: { found: Case }): VNode {
  const linkTo = (id: number): VNode => <a href={link(["cases", found.queue, id])}>case {id}</a>;
  const { reopens, reopened } = found;
  return (
    <>
      {reopens && (
        <Note tone="plain">
          This case continues {linkTo(reopens.case)}, which {reopens.by} reopened (<Time at={reopens.at} />
          ): <bdi>{reopens.reason}</bdi>
        </Note>
      )}
      {reopened && (
        <Note tone="warn">
          This resolution no longer holds. {reopened.by} reopened it as {linkTo(reopened.new_case)}:{" "}
          <bdi>{reopened.reason}</bdi>
        </Note>
      )}
    </>
  );
}
