// The components from which every page is built.
import type { ComponentChildren, VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { type Failure, may } from "../api";
import { command, moment, type Period, PERIODS, words } from "../format";
import type { Loaded } from "../load";
import { go, here } from "../router";
import { ZONE } from "../wording";

export type Child = ComponentChildren;
export type Tone = "good" | "warn" | "bad" | "info" | "plain";

const TONES: Record<Tone, string> = {
  good: "approve negative passed completed champion shipped ship promoted ENABLED leader ready better non_inferior none published resolved serving dismissed up",
  warn: "review paused frozen warning rolling_back held awaiting_approval high inconclusive waiting disputed in_review not_ready",
  bad: "decline block positive failed rolled_back critical drift broken killed blocked worse rejected away outdated overdue terminated refused confirmed down",
  info: "challenge running canary shadow draft medium continue scheduled second_review challenger rolling_out",
  plain: "",
};
export const toneOf = (word: string): Tone =>
  (Object.keys(TONES) as Tone[]).find((tone) => TONES[tone].split(" ").includes(word)) ?? "plain";

export function Badge({ word, text }: { word: string; text?: string }): VNode {
  return (
    <span class={`badge ${toneOf(word)}`}>
      {text ?? (word === "draft" ? "not started" : words(word.toLowerCase()))}
    </span>
  );
}

export const Time = ({ at }: { at: string }): VNode => (
  <time dateTime={at} title={`${moment(at)} in ${ZONE}`}>
    {moment(at)}
  </time>
);
export const Empty = ({ children }: { children: Child }): VNode => <p class="empty">{children}</p>;
export const Note = ({ tone = "info", children }: { tone?: Tone; children: Child }): VNode => (
  <div class={`note ${tone}`} role={tone === "bad" ? "alert" : undefined}>
    {children}
  </div>
);
export const Notes = ({ notes, tone }: { notes?: string[]; tone?: Tone }): VNode => (
  <>
    {notes?.map((note) => (
      <Note key={note} tone={tone}>
        {note}
      </Note>
    ))}
  </>
);

export function Heading({
  title,
  about,
  isPart,
  children,
}: {
  title: string;
  isPart?: boolean;
  about?: Child;
  children?: Child;
}): VNode {
  useEffect(() => void (isPart || (document.title = `${title} · Verdict`)), [title]);
  return (
    <div class="head">
      <div>
        {isPart ? <h2>{title}</h2> : <h1>{title}</h1>}
        {about && <div class="faint">{about}</div>}
      </div>
      <div class="row fields">{children}</div>
    </div>
  );
}

export function Card({ title, side, children }: { title?: string; side?: Child; children: Child }): VNode {
  return (
    <section class="card">
      {title && (
        <div class="head">
          <h2>{title}</h2>
          <div class="row fields">{side}</div>
        </div>
      )}
      {children}
    </section>
  );
}

export function Stats({ items }: { items: [name: string, value: Child, detail?: Child][] }): VNode {
  return (
    <dl class="stats">
      {items.map(([name, value, detail]) => (
        <div class="card" key={name}>
          <dt>{name}</dt>
          <dd>
            {value}
            <small>{detail}</small>
          </dd>
        </div>
      ))}
    </dl>
  );
}

export function Facts({ items }: { items: [name: string, value: Child][] }): VNode {
  const known = items.filter(([, value]) => value != null && value !== "");
  return known.length ? (
    <dl class="facts">
      {known.map(([name, value]) => (
        <>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </>
      ))}
    </dl>
  ) : (
    <Empty>None.</Empty>
  );
}

export function Failed({ failure }: { failure?: Failure }): VNode | null {
  if (!failure) return null;
  const { code, faults = [] } = failure.problem;
  return (
    <Note tone="bad">
      {code && <code>{code} </code>}
      {failure.message}
      {faults.length > 1 && (
        <ul>
          {faults.map((fault) => (
            <li key={fault.path}>
              <code>{fault.path}</code> {fault.message}
            </li>
          ))}
        </ul>
      )}
    </Note>
  );
}

/** Shows data in each of its states: loading, failed, outdated or present. */
export function Data<T>({ of, children }: { of: Loaded<T>; children: (value: T) => Child }): VNode {
  if (of.value === undefined) {
    return of.failure ? (
      <Failed failure={of.failure} />
    ) : (
      <div class="loading" role="status">
        <span class="hidden">Loading</span>
      </div>
    );
  }
  return (
    <>
      {of.failure && <Note tone="warn">This may be outdated. {of.failure.message}</Note>}
      {children(of.value)}
    </>
  );
}

interface Coverage {
  silent?: number[] | null;
  missing?: number[] | null;
  missing_nodes?: number[];
  flows_left_out?: Record<string, string>;
  complete_since?: string | null;
}

/** Says what a response lacks. */
export function Gaps({ of }: { of: Coverage }): VNode {
  const missing = of.missing ?? of.missing_nodes ?? [];
  const copied = (of.silent ?? []).filter((node) => !missing.includes(node));
  const notes = [
    ...missing.map((node) => `Partial: the data of node ${node} is missing.`),
    ...copied.map((node) => `Node ${node} did not respond. Its replica was read, which may lack the last second.`),
    ...Object.entries(of.flows_left_out ?? {}).map(
      ([flow, why]) => `Partial: the flow ${flow} is left out, because ${why}.`,
    ),
    ...(of.complete_since ? [`Partial: records before ${moment(of.complete_since)} have expired.`] : []),
  ];
  return <Notes notes={notes} tone="warn" />;
}

export type Column<T> = [title: string, cell: (row: T) => Child, align?: "number"];

export function Rows<T>({
  name,
  rows,
  columns,
  empty = "None.",
  keyOf,
}: {
  name: string;
  rows: T[];
  columns: Column<T>[];
  empty?: Child;
  /** Keeps an open dialog with its row while the rows move. */
  keyOf?: (row: T) => string | number;
}): VNode {
  if (!rows.length) return <Empty>{empty}</Empty>;
  return (
    <div class="scroll" tabIndex={0} role="group" aria-label={name}>
      <table class={columns.length > 4 ? "wide" : undefined}>
        <thead>
          <tr>
            {columns.map(([title, , align]) => (
              <th key={title} scope="col" class={align}>
                {title}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row, at) => (
            <tr key={keyOf?.(row) ?? at}>
              {columns.map(([title, cell, align]) => (
                <td key={title} class={align} data-title={title}>
                  {cell(row)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

interface Control {
  label: string;
  value: string;
  onChange: (value: string) => void;
}

export function Input({
  label,
  value,
  onChange,
  type = "text",
  ...rest
}: Control & {
  type?: "text" | "number" | "password" | "search" | "date" | "datetime-local";
  required?: boolean;
  placeholder?: string;
  pattern?: string;
  list?: string;
  maxLength?: number;
  autofocus?: boolean;
}): VNode {
  const step = type === "number" ? "any" : undefined;
  return (
    <label class="field">
      <span>{label}</span>
      <input
        {...rest}
        type={type as "text"}
        step={step}
        value={value}
        autocomplete="off"
        spellcheck={false}
        onInput={(event) => onChange(event.currentTarget.value)}
      />
    </label>
  );
}

export function Area({
  label,
  value,
  onChange,
  rows = 6,
  readOnly,
}: Control & { rows?: number; readOnly?: boolean }): VNode {
  return (
    <label class="field">
      <span>{label}</span>
      <textarea
        rows={rows}
        value={value}
        readOnly={readOnly}
        spellcheck={false}
        onInput={(event) => onChange(event.currentTarget.value)}
      />
    </label>
  );
}

export function Select({
  label,
  value,
  onChange,
  options,
  disabled,
}: Control & { options: (string | [value: string, title: string])[]; disabled?: boolean }): VNode {
  const pairs = options.map((option) => (typeof option === "string" ? [option, option] : option));
  return (
    <label class="field">
      <span>{label}</span>
      <select
        aria-label={label}
        value={value}
        disabled={disabled}
        onChange={(event) => onChange(event.currentTarget.value)}
      >
        {pairs.map(([option, title]) => (
          <option key={option} value={option}>
            {title}
          </option>
        ))}
      </select>
    </label>
  );
}

export function FilePicker({
  label,
  onPick,
  isFolder,
}: {
  label: string;
  onPick: (files: File[]) => void;
  isFolder?: boolean;
}): VNode {
  const pick = ({ currentTarget }: { currentTarget: HTMLInputElement }): void =>
    onPick([...(currentTarget.files ?? [])]);
  return (
    <label class="field">
      <span>{label}</span>
      <input type="file" ref={(input) => void (input && (input.webkitdirectory = !!isFolder))} onChange={pick} />
    </label>
  );
}

export function PeriodSelect({ period }: { period: Period }): VNode {
  const options = Object.entries(PERIODS).map(([name, { title }]): [string, string] => [name, title]);
  return <Select label="Period" value={period} options={options} onChange={(period) => go(here({ period }))} />;
}

export function Tabs({ tabs, current }: { tabs: [name: string, title: string][]; current: string }): VNode {
  return (
    <nav class="tabs" aria-label="Parts of this page">
      {tabs.map(([tab, title]) => (
        <a key={tab} href={here({ tab, cursor: null })} aria-current={tab === current ? "page" : undefined}>
          {title}
        </a>
      ))}
    </nav>
  );
}

export function Steps({ steps }: { steps: [title: string, detail: Child, tone?: Tone][] }): VNode {
  return (
    <ol class="steps">
      {steps.map(([title, detail, tone], at) => (
        <li key={at} class={tone}>
          <strong>{title}</strong>
          <small>{detail}</small>
        </li>
      ))}
    </ol>
  );
}

export function download(name: string, text: string): void {
  const anchor = Object.assign(document.createElement("a"), {
    download: name,
    href: URL.createObjectURL(new Blob([text])),
  });
  anchor.click();
  URL.revokeObjectURL(anchor.href);
}

/** A part that most readers do not need. It loads when it is opened. */
export function Fold({ title, children }: { title: string; children: Child }): VNode {
  const [wasOpened, setOpened] = useState(false);
  return (
    <details onToggle={() => setOpened(true)}>
      <summary>{title}</summary>
      {wasOpened && <div class="stack">{children}</div>}
    </details>
  );
}

/** The command that does what a page does, for the roles that use a terminal. */
export const Command = ({ words }: { words: (string | number)[] }): VNode | null =>
  may("editor") ? (
    <Fold title="The same from a terminal">
      <pre>{command("verdict", ...words)}</pre>
    </Fold>
  ) : null;
