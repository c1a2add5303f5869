// Dialogs. Every change passes one that shows its effect and its command, and asks for a reason.
import type { VNode } from "preact";
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { type Api, call, type Failure, failureOf, type Fields, get, newId, noteWritten } from "../api";
import { asText } from "../draft";
import { useLoad } from "../load";
import type { Body, Parameters } from "../routes";
import { changesOf, NAME_PATTERN, newName, saveDraft } from "../saved-drafts";
import { noun, phrase } from "../wording";
import { type Child, Command, Data, Failed, Input, Note, Notes } from "./basics";
import { Diff } from "./diff";
import { AcceptHarms } from "./harms";
import { Rivals } from "./rivals";
import { Shortcut } from "./shortcut";

export function Dialog({ title, onClose, children }: { title: string; onClose: () => void; children: Child }): VNode {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const opener = document.activeElement;
    dialog.current?.showModal();
    return () =>
      void setTimeout(
        () => opener instanceof HTMLElement && document.activeElement === document.body && opener.focus(),
      );
  }, []);
  return (
    <dialog ref={dialog} aria-label={title} onClose={onClose}>
      <div class="stack">
        <h2>{title}</h2>
        {children}
      </div>
    </dialog>
  );
}

/** A button that opens a dialog. */
export function Opens({
  title,
  look,
  disabled,
  shortcut,
  children,
}: {
  title: string;
  look?: string;
  disabled?: boolean;
  shortcut?: string;
  children: (close: () => void) => Child;
}): VNode {
  const [isOpen, setOpen] = useState(false);
  const close = (): void => setOpen(false);
  return (
    <>
      <button type="button" class={look} disabled={disabled} aria-keyshortcuts={shortcut} onClick={() => setOpen(true)}>
        {title}
        {shortcut && <Shortcut name={shortcut} />}
      </button>
      {isOpen && (
        <Dialog title={title} onClose={close}>
          {children(close)}
        </Dialog>
      )}
    </>
  );
}

interface FormProps {
  verb: string;
  onSubmit: (accept: string[]) => unknown;
  /** Whether the form offers to accept the findings that refuse it, which `onSubmit` then gets. */
  accepts?: boolean;
  close?: () => void;
  disabled?: boolean;
  /** Whether the button has the focus at first, so that Enter confirms. */
  autofocus?: boolean;
  /** Whether `onSubmit` closes the dialog itself. */
  staysOpen?: boolean;
  children: Child;
}

export function Form({ verb, onSubmit, accepts, close, disabled, autofocus, staysOpen, children }: FormProps): VNode {
  const [state, setState] = useState<{ isBusy?: boolean; failure?: Failure }>({});
  const [accepted, setAccepted] = useState<string[]>([]);
  const submit = async (event: Event): Promise<void> => {
    event.preventDefault();
    setState({ isBusy: true });
    try {
      await onSubmit(accepted);
      setState({});
      if (!staysOpen) close?.();
    } catch (error) {
      setState({ failure: failureOf(error) });
    }
  };
  return (
    <form class="stack" onSubmit={(event) => void submit(event)}>
      {children}
      <Failed failure={state.failure} />
      {accepts && <AcceptHarms failure={state.failure} accepted={accepted} onChange={setAccepted} />}
      <div class="row">
        <button class="primary" autofocus={autofocus} disabled={state.isBusy || disabled}>
          {state.isBusy ? "Working…" : verb}
        </button>
        {close && (
          <button type="button" onClick={close}>
            Cancel
          </button>
        )}
      </div>
    </form>
  );
}

const APPROVAL_MISSING = "VD0616";
/** The routes whose changes a draft can hold. */
const DRAFTED = /^\/v1\/(changes|rollback|experiments)/;

/** The input for the name of a saved draft. `origin` is the draft from which the edit came. */
export function DraftName({
  value,
  onChange,
  origin,
}: {
  value: string;
  onChange: (value: string) => void;
  origin?: string;
}): VNode {
  const field = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => field.current?.querySelector("input")?.focus(), []);
  const known = useLoad(() => get("/v1/drafts"), []).value?.drafts.find(
    (it) => it.name === value && it.state !== "published",
  );
  const authors = known?.draft.authors?.join(", ") ?? "";
  return (
    <div class="stack" ref={field}>
      <Input label="Name of the draft" value={value} onChange={onChange} required pattern={NAME_PATTERN} />
      {known && (
        <Note tone="warn">
          {value === origin
            ? `This replaces the draft of ${authors}, and ends its approvals.`
            : `A draft of ${authors} has this name. Choose another name, or open that draft and edit it.`}
        </Note>
      )}
    </div>
  );
}

/** The routes that take a reason and a dry run. */
type ChangePath =
  | "/v1/changes"
  | "/v1/rollback"
  | "/v1/experiments/{key}"
  | "/v1/rollouts/{key}"
  | "/v1/learning/jobs"
  | "/v1/learning/jobs/{key}";
/** The fields that the form adds to a body. */
type Filled = "request_id" | "why" | "dry_run";
/** A prop that is absent if its value has no field, and optional if all fields are. */
type Prop<Name extends string, T> = [keyof T] extends [never]
  ? { [N in Name]?: never }
  : Partial<T> extends T
    ? { [N in Name]?: T }
    : { [N in Name]: T };
type Call<P extends ChangePath> = { route: P } & Prop<"parameters", Parameters<"post", P>> &
  Prop<"body", Omit<Body<P>, Filled>>;

export type Change = { [P in ChangePath]: Call<P> }[ChangePath] & ChangeOptions;

interface ChangeOptions {
  /** The words after `verdict` of the command that does the same. */
  words?: (string | number)[];
  /** Whether the page shows the difference already. */
  isShown?: boolean;
  /** The reason with which the form begins. */
  reason?: string;
  onReason?: (why: string) => void;
  /** A last check, which refuses the change by throwing. */
  guard?: () => Promise<void>;
  onDone?: (revision: number) => void;
  /** Runs in place of `onDone` if a guard has refused the change, and the person has saved it as a draft. */
  onDrafted?: () => void;
}

export function ChangeForm({
  route,
  parameters,
  body,
  words,
  isShown,
  guard,
  reason = "",
  onReason,
  onDone,
  onDrafted,
  verb,
  close,
  children,
}: Change & { verb: string; close: () => void; children?: Child }): VNode {
  const field = useRef<HTMLDivElement>(null);
  // The form may appear after its dialog has opened.
  useLayoutEffect(() => field.current?.querySelector("input")?.focus(), []);
  const [why, setWhy] = useState(reason);
  useEffect(() => onReason?.(why), [why]);
  const [refusal, setRefusal] = useState<Failure>();
  const [name, setName] = useState("");
  const [accepted, setAccepted] = useState<string[]>([]);
  const request = accepted.length ? { ...body, accept: accepted } : body;
  const sent = JSON.stringify(request ?? {});
  // One id for all tries, so that a change whose response got lost is not applied twice.
  const id = useMemo(newId, [sent, why]);
  // The type of the props has checked the route against its body and its parameters.
  const submit = <T,>(fields: Fields): Promise<T> => call("post", route, parameters, { ...request, ...fields });
  // With this id, a change that needs an approval still shows its diff, from which the form saves a draft.
  const tryOut = (): Promise<Api["DryRun"]> =>
    submit({ request_id: `for-draft-${newId()}`, why: "a dry run", dry_run: true });
  const effect = useLoad(tryOut, [route, parameters?.key, sent], { delayMs: 150, isFixed: true, keeps: true });
  const apply = async (): Promise<void> => {
    await guard?.();
    try {
      const { revision } = await submit<Api["Applied"]>({ request_id: id, why });
      onDone?.(revision);
      noteWritten(revision);
    } catch (error) {
      if (failureOf(error).problem.code !== APPROVAL_MISSING || !DRAFTED.test(route)) throw error;
      setName(newName(changes()));
      return setRefusal(failureOf(error));
    }
    close();
  };
  const changes = (): Api["ObjectChange"][] =>
    route === "/v1/changes" ? body.changes : changesOf(effect.value?.differences ?? []);
  const save = async (accept: string[]): Promise<void> => {
    await guard?.();
    // A draft is no rollback, so its reason must ask for the older edition.
    const goesBack = effect.value?.findings.some(({ finding }) => finding === "older_edition");
    const reason = goesBack ? `older edition: ${why}` : why;
    await saveDraft(name, reason, changes(), { accept: [...accepted, ...accept] });
    onDrafted?.();
  };
  if (refusal) {
    return (
      <Form key="draft" verb="Save as a draft" onSubmit={save} accepts close={close}>
        <Note tone="warn">
          <code>{APPROVAL_MISSING} </code>
          {refusal.message}
        </Note>
        <p>Nothing has changed. Save the change as a draft, which the second person can approve.</p>
        <DraftName value={name} onChange={setName} />
      </Form>
    );
  }
  return (
    <Form verb={verb} onSubmit={apply} close={close} staysOpen disabled={!effect.value || !effect.isCurrent}>
      <div ref={field}>
        {" "}
        <Input
          label="Reason"
          value={why}
          onChange={setWhy}
          required
          autofocus
          maxLength={512}
          placeholder="It goes into the history."
        />
      </div>
      {children}
      <Data of={effect}>
        {({ differences, findings }) => (
          <>
            <p class="faint">
              The dry run passed
              {differences.length && !isShown
                ? `, and changes ${differences.map(({ kind, name }) => `the ${noun(kind)} ${name}`).join(", ")}`
                : ""}
              .
            </p>
            <Rivals changes={differences} />
            {!isShown && <Notes tone="warn" notes={findings.slice(0, 5).map((finding) => finding.message)} />}
            {!isShown &&
              differences.slice(0, 20).map(({ kind, name, before, after }) => (
                <details key={`${kind}/${name}`} open={differences.length < 3 && !kind.startsWith("rollout_")}>
                  <summary>
                    {phrase(kind)} {name}
                  </summary>
                  <Diff before={asText(kind, before?.body)} after={asText(kind, after?.body)} />
                </details>
              ))}
          </>
        )}
      </Data>
      <AcceptHarms failure={effect.failure} accepted={accepted} onChange={setAccepted} />
      {words && (
        <Command words={[...words, ...accepted.flatMap((harm) => ["--accept", harm]), "--why", why || "REASON"]} />
      )}
    </Form>
  );
}

export function Action({
  title,
  look,
  disabled,
  children,
  ...change
}: Change & { title: string; look?: string; disabled?: boolean; children?: Child }): VNode {
  return (
    <Opens title={title} look={look} disabled={disabled}>
      {(close) => (
        <ChangeForm {...change} verb={title} close={close}>
          {children}
        </ChangeForm>
      )}
    </Opens>
  );
}
