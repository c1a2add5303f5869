// Dialogs. Every change passes one that shows its effect and its command, and asks for a reason.
import type { VNode } from "preact";
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { type Api, type Failure, failureOf, type Fields, noteWritten, post } from "../api";
import { asText } from "../draft";
import { command } from "../format";
import { useLoad } from "../load";
import { type Child, Data, Failed, Input, Notes } from "./basics";
import { Diff } from "./diff";

export function Dialog({ title, onClose, children }: { title: string; onClose: () => void; children: Child }): VNode {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const opener = document.activeElement;
    dialog.current?.showModal();
    return () => void setTimeout(() => opener instanceof HTMLElement && document.activeElement === document.body && opener.focus());
  }, []);
  return <dialog ref={dialog} aria-label={title} onClose={onClose}><div class="stack"><h2>{title}</h2>{children}</div></dialog>;
}

/** A button that opens a dialog. */
export function Opens({ title, look, disabled, children }: { title: string; look?: string; disabled?: boolean; children: (close: () => void) => Child }): VNode {
  const [isOpen, setOpen] = useState(false);
  const close = (): void => setOpen(false);
  return (
    <>
      <button type="button" class={look} disabled={disabled} onClick={() => setOpen(true)}>{title}</button>
      {isOpen && <Dialog title={title} onClose={close}>{children(close)}</Dialog>}
    </>
  );
}

export function Form({ verb, onSubmit, close, disabled, children }: { verb: string; onSubmit: () => unknown; close?: () => void; disabled?: boolean; children: Child }): VNode {
  const [state, setState] = useState<{ isBusy?: boolean; failure?: Failure }>({});
  const submit = async (event: Event): Promise<void> => {
    event.preventDefault();
    setState({ isBusy: true });
    try {
      await onSubmit();
      setState({});
      close?.();
    } catch (error) {
      setState({ failure: failureOf(error) });
    }
  };
  return (
    <form class="stack" onSubmit={(event) => void submit(event)}>
      {children}
      <Failed failure={state.failure} />
      <div class="row">
        <button class="primary" disabled={state.isBusy || disabled}>{state.isBusy ? "Working…" : verb}</button>
        {close && <button type="button" onClick={close}>Cancel</button>}
      </div>
    </form>
  );
}

const newId = (): string => `console-${crypto.getRandomValues(new Uint32Array(4)).join("-")}`;

export interface Change {
  route: string;
  body?: Fields;
  /** The words after `verdict` of the command that does the same. */
  words: (string | number)[];
  /** Whether the page shows the difference already. */
  isShown?: boolean;
  /** A last check, which refuses the change by throwing. */
  guard?: () => Promise<void>;
  onDone?: (revision: number) => void;
}

export function ChangeForm({ route, body, words, isShown, guard, onDone, verb, close, children }: Change & { verb: string; close: () => void; children?: Child }): VNode {
  const [why, setWhy] = useState("");
  const sent = JSON.stringify(body ?? {});
  // One id for all tries, so that a change whose response got lost is not applied twice.
  const id = useMemo(newId, [sent, why]);
  const tryOut = (): Promise<Api["DryRun"]> => post(route, { ...body, request_id: newId(), why: "a dry run", dry_run: true });
  const effect = useLoad(tryOut, [route, sent], { delayMs: 150, isFixed: true, keeps: true });
  const apply = async (): Promise<void> => {
    await guard?.();
    const { revision } = await post<Api["Applied"]>(route, { ...body, request_id: id, why });
    onDone?.(revision);
    noteWritten(revision);
  };
  return (
    <Form verb={verb} onSubmit={apply} close={close} disabled={!effect.value || !effect.isCurrent}>
      <Input label="Reason" value={why} onChange={setWhy} required autofocus maxLength={512} placeholder="It goes into the history." />
      {children}
      <Data of={effect}>
        {({ differences, findings }) => (
          <>
            <p class="faint">The dry run passed{differences.length ? `, and changes ${differences.map(({ kind, name }) => `${kind}/${name}`).join(", ")}` : ""}.</p>
            {!isShown && <Notes tone="warn" notes={findings.slice(0, 5).map((finding) => finding.message)} />}
            {!isShown && differences.slice(0, 20).map(({ kind, name, before, after }) => (
              <details key={`${kind}/${name}`} open={differences.length < 3 && !kind.startsWith("rollout_")}>
                <summary>{kind}/{name}</summary>
                <Diff before={asText(kind, before?.body)} after={asText(kind, after?.body)} />
              </details>
            ))}
          </>
        )}
      </Data>
      <small>The same from a terminal:</small>
      <pre>{command("verdict", ...words, "--why", why || "REASON")}</pre>
    </Form>
  );
}

export function Action({ title, look, disabled, children, ...change }: Change & { title: string; look?: string; disabled?: boolean; children?: Child }): VNode {
  return <Opens title={title} look={look} disabled={disabled}>{(close) => <ChangeForm {...change} verb={title} close={close}>{children}</ChangeForm>}</Opens>;
}
