// The termination of a merchant, and its reinstatement.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Api, objects, post } from "../api";
import { useLoad } from "../load";
import { flowOf, queueOf } from "../objects";
import { objectLink } from "../router";
import { Form, Opens } from "../ui/action";
import { Command, Input, Select, Time } from "../ui/basics";

type Props = { file: Api["UnitFile"]; onDone: (result: Api["TerminationResult"]) => void };
type FormProps = Props & { close: () => void };

const REASON_CHARS_MAX = 200;

function TerminateForm({ file: { flow, unit }, onDone, close }: FormProps): VNode {
  const [reason, setReason] = useState("");
  const [time, setTime] = useState("1825d");
  const [list, setList] = useState("");

  const queues = useLoad(() => objects<{ lists?: string[] }>("queue"), [], { isFixed: true }).value;
  const lists = queues?.find(({ name }) => name === queueOf(flowOf(flow)))?.body.lists ?? [];

  const body = { unit, reason, for: time, list: list || undefined };
  const terminate = (): Promise<void> => post("/v1/screenings/{key}/terminate", body, { key: flow }).then(onDone);
  const options = ["--reason", reason || "REASON", "--for", time, ...(list ? ["--list", list] : [])];

  return (
    <Form verb="Terminate" onSubmit={terminate} close={close}>
      <p>This ends the merchant's monitoring, lists its owners and links, and opens cases for linked merchants.</p>
      <Input label="Reason" value={reason} onChange={setReason} required autofocus maxLength={REASON_CHARS_MAX} />
      <div class="row fields">
        <Input label="Time on the list, such as 365d" value={time} onChange={setTime} required />
        {lists.length > 1 && (
          <Select label="List" value={list} onChange={setList} options={[["", "the default"], ...lists]} />
        )}
      </div>
      <Command words={["screening", "terminate", flow, unit, ...options]} />
    </Form>
  );
}

function ReinstateForm({ file: { flow, unit }, onDone, close }: FormProps): VNode {
  const [reason, setReason] = useState("");
  const reinstate = (): Promise<void> =>
    post("/v1/screenings/{key}/reinstate", { unit, reason }, { key: flow }).then(onDone);

  return (
    <Form verb="Reinstate" onSubmit={reinstate} close={close}>
      <p>This removes the termination's entries from the list. The cases of linked merchants stay.</p>
      <Input label="Reason" value={reason} onChange={setReason} required autofocus maxLength={REASON_CHARS_MAX} />
      <Command words={["screening", "reinstate", flow, unit, "--reason", reason || "REASON"]} />
    </Form>
  );
}

export function TerminationVerb(props: Props): VNode {
  return props.file.status === "terminated" ? (
    <Opens title="Reinstate">{(close) => <ReinstateForm {...props} close={close} />}</Opens>
  ) : (
    <Opens title="Terminate" look="toned bad">
      {(close) => <TerminateForm {...props} close={close} />}
    </Opens>
  );
}

function Step({ verb, of }: { verb: string; of: Pick<Api["Termination"], "by" | "at" | "reason"> }): VNode {
  return (
    <div>
      {verb} by {of.by}, <Time at={of.at} />
      {of.reason && `: ${of.reason}`}
    </div>
  );
}

export function Termination({ of }: { of: Api["Termination"] }): VNode {
  return (
    <>
      <Step verb="Terminated" of={of} />
      {of.reinstated && <Step verb="Reinstated" of={of.reinstated} />}
      {!of.reinstated && of.list && (
        <small>
          The list <a href={objectLink("list", of.list)}>{of.list}</a> has its {of.fields.join(", ")} until{" "}
          <Time at={of.until} />.
        </small>
      )}
    </>
  );
}
