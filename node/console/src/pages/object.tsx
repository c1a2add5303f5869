// The editor of one object: YAML as text, and tables and lists as a grid. Edits go into the draft.
import type { VNode } from "preact";
import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { type Api, type Failure, failureOf, type Fields, type Kind, mayDraft, parse } from "../api";
import { check, type Content, draft, findEdit, type Original, readOriginal, setEdit, useCheck } from "../draft";
import type { Editor, Remark, Word } from "../editor/editor";
import { loadEditor, vocabulary } from "../editor/load";
import { plural, words } from "../format";
import { findKind } from "../kinds";
import { type Loaded, useLoad } from "../load";
import type { List, Table } from "../objects";
import { link, objectLink, route } from "../router";
import { Area, Badge, Card, Data, Failed, FilePicker, Heading, Note, Notes, Select } from "../ui/basics";
import { Sheet } from "../ui/sheet";
import { hasOutsideMaintainer, MaintainerSelect, ManagedList, PeopleRows } from "./list";

type Checked = Loaded<Api["DraftCheck"] | null>;
interface Props {
  original: Original;
  content: Content;
  onEdit?: (content: Content) => void;
}
const LIST_COLUMNS = ["value", "expires", "country", "identifier", "aliases", "comment"];

function template({ kind, name }: Original): Content {
  const { first_text, format } = findKind(kind) ?? {};
  const flow = route.value.query.flow ?? "FLOW";
  const text = (first_text ?? "").replace(/\$NAME|\$FLOW/g, (place) => (place === "$NAME" ? name : flow));
  return text && format === "json" ? (parse(text) as Fields) : text;
}

const contentOf = (original: Original): Content =>
  findEdit(original.kind, original.name)?.after ?? (original.revision ? original.before : template(original));

/** Returns whether a remark is about an object. The compiler reports a table at the rule that uses it. */
const isAbout = (remark: Api["DraftRemark"], { kind, name }: Pick<Original, "kind" | "name">): boolean =>
  (remark.object?.kind === kind && remark.object.name === name) ||
  new RegExp(`\\b${kind} "?${name.replace(/\W/g, "\\$&")}\\b`).test(remark.message);

export function Remarks({
  checked,
  of,
  reveal,
}: {
  checked: Checked;
  of: Original[];
  reveal?: (remark: Api["DraftRemark"]) => void;
}): VNode {
  const place = (remark: Api["DraftRemark"]): VNode | null => {
    const { object, line, path } = remark;
    if (!object) return null;
    if (reveal && of.some((it) => it.kind === object.kind && it.name === object.name))
      return (
        <button class="link" onClick={() => reveal(remark)}>
          {line ? `Line ${line}` : path || "Show"}
        </button>
      );
    return (
      <a href={objectLink(object.kind, object.name, { at: path })}>
        {object.name} {path}
      </a>
    );
  };
  const note =
    (tone: "bad" | "warn") =>
    (remark: Api["DraftRemark"], key: number): VNode => (
      <Note key={key} tone={tone}>
        <small>{words(remark.code)}</small> {place(remark)}
        <br />
        {remark.message}
      </Note>
    );
  const status = (found?: Api["DraftCheck"] | null): VNode => {
    if (!checked.isCurrent || !found)
      return <Badge word="checking" text={checked.isCurrent ? "nothing to check" : "checking…"} />;
    if (found.faults.length) return <Badge word="failed" text={plural(found.faults.length, "error")} />;
    return found.conflicts.length ? (
      <Badge word="failed" text="conflict" />
    ) : (
      <Badge word="passed" text={`no errors, ${plural(found.tests_run, "test")} passed`} />
    );
  };
  return (
    <Card title="Check" side={<span role="status">{status(checked.value)}</span>}>
      <Data of={checked}>
        {(found) =>
          found && (
            <>
              {found.conflicts.map(({ kind, name }) => (
                <Note key={name} tone="bad">
                  Somebody has changed {kind}/{name} since you began. <a href="#/change">See their change.</a>
                </Note>
              ))}
              {found.faults.slice(0, 30).map(note("bad"))}
              {found.findings
                .filter((it) => it.code === "windows_partial" || of.some((object) => isAbout(it, object)))
                .slice(0, 30)
                .map(note("warn"))}
              <Notes
                tone="plain"
                notes={found.untested
                  .filter((rule) => of.some((it) => rule.startsWith(`${it.name}/`)))
                  .slice(0, 5)
                  .map((rule) => `No test hits the rule ${rule.split("/")[1]}.`)}
              />
            </>
          )
        }
      </Data>
    </Card>
  );
}

function TextEditor({ original, content, onEdit, checked }: Props & { content: string; checked: Checked }): VNode {
  const host = useRef<HTMLDivElement>(null);
  const [editor, setEditor] = useState<Editor>();
  const module = useLoad(loadEditor, [], { isFixed: true });
  const flow = /^flow: *["']?([\w.-]+)/m.exec(content)?.[1] ?? "";
  const known = useLoad(() => vocabulary(flow), [flow, original.kind === "flow" && checked.value], {
    keeps: true,
  }).value;
  const latest = useRef({ onEdit, known, content });
  latest.current = { onEdit, known, content };
  useEffect(() => {
    if (!host.current || !module.value) return;
    const words = (): Word[] => latest.current.known ?? [];
    const mounted = module.value.mount(host.current, {
      label: `YAML of ${original.name}`,
      text: latest.current.content,
      isReadOnly: !onEdit,
      words,
      onChange: (text) => latest.current.onEdit?.(text),
    });
    setEditor(mounted);
    return mounted.destroy;
  }, [module.value]);
  // The next key may come before this effect, so it reads the draft as it is now.
  useEffect(() => editor?.setText(contentOf(original) as string), [editor, content]);
  useEffect(() => {
    if (!checked.isCurrent) return;
    const own = (remarks: Api["DraftRemark"][] = [], severity: Remark["severity"]): Remark[] =>
      remarks
        .filter(({ object }) => object?.kind === original.kind && object.name === original.name)
        .map((it) => ({ ...it, severity }));
    editor?.setRemarks([...own(checked.value?.faults, "error"), ...own(checked.value?.findings, "warning")]);
  }, [editor, checked.value, checked.isCurrent]);
  const { rule, at } = route.value.query;
  useEffect(() => {
    const { rules, tests } = (module.value?.readYaml(content) ?? {}) as {
      rules?: { id?: string }[];
      tests?: unknown[];
    };
    const path = rule
      ? `rules[${rules?.findIndex((it) => it.id === rule)}].id`
      : at === "end"
        ? `tests[${(tests?.length ?? 1) - 1}]`
        : at;
    if (path) editor?.reveal({ path, message: "" });
  }, [editor, rule, at]);
  return (
    <div class="aside">
      <div class="stack">
        <Data of={module}>{() => null}</Data>
        <div class="editor" ref={host} />
        {onEdit && (
          <small>Ctrl Space completes fields, windows and lists. Ctrl F searches. Comments and layout are kept.</small>
        )}
      </div>
      <Remarks checked={checked} of={[original]} reveal={(remark) => editor?.reveal(remark)} />
    </div>
  );
}

/** Reads a text file as spreadsheets save it. */
async function readText(file: File): Promise<string> {
  const bytes = new Uint8Array(await file.arrayBuffer());
  if (bytes[0] === 0x50 && bytes[1] === 0x4b && bytes[2] === 3)
    throw new Error(`${file.name} is a workbook: save it as CSV, or paste its cells.`);
  const encoding =
    bytes[0] === 0xff && bytes[1] === 0xfe ? "utf-16le" : bytes[0] === 0xfe && bytes[1] === 0xff ? "utf-16be" : "utf-8";
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch {
    throw new Error(`${file.name} is not in UTF-8: save it as "CSV UTF-8".`);
  }
}

function Upload({ original, content, onEdit }: Props): VNode {
  const [mode, setMode] = useState(original.kind === "list" ? "add" : "replace");
  const [result, setResult] = useState<{ failure?: Failure; notes?: string[] }>({});
  const upload = async (file: File): Promise<void> => {
    const { kind } = original;
    // Under a name that nothing has, the node returns the file's value whatever is served.
    const found = await check([
      { kind, name: `upload-${Date.now()}`, revision: 0, before: "", after: await readText(file) },
    ]);
    const lines = (remarks: Api["DraftRemark"][]): string[] =>
      remarks
        .filter((it) => it.object?.name.startsWith("upload-") ?? true)
        .slice(0, 5)
        .map((it) => `${file.name}, line ${it.line ?? 1}: ${it.message}`);
    if (found.faults.length) throw new Error(lines(found.faults).join(" "));
    const read = found.changes[0]?.body as Partial<List & Table>;
    const present = mode === "add" ? (content as unknown as List).entries : [];
    const values = new Set(read.entries?.map((entry) => entry.value));
    const entries = read.entries && {
      entries: [...present.filter((entry) => !values.has(entry.value)), ...read.entries],
    };
    onEdit?.({ ...(content as object), ...read, ...entries });
    setResult({
      notes: [
        `Read ${plural((read.entries ?? read.rows ?? []).length, "row")} from ${file.name}.`,
        ...lines(found.findings),
      ],
    });
  };
  return (
    <Card title="Upload">
      {original.kind === "list" && (
        <Select
          label="The file's rows"
          value={mode}
          onChange={setMode}
          options={[
            ["add", "are added, or update their value"],
            ["replace", "replace the list"],
          ]}
        />
      )}
      <FilePicker
        label="CSV file with a header"
        onPick={([file]) =>
          file && void upload(file).catch((error: unknown) => setResult({ failure: failureOf(error) }))
        }
      />
      <Failed failure={result.failure} />
      <Notes notes={result.notes} />
    </Card>
  );
}

function ListSheet({ content, onEdit }: Props): VNode {
  const list = content as unknown as List;
  const columns = useMemo(
    () => [...new Set([...LIST_COLUMNS, ...list.entries.flatMap((entry) => Object.keys(entry))])],
    [list.entries.length],
  );
  // The grid keeps the rows that it has not touched, so an edit converts only its own.
  const entryOf = useMemo(() => new WeakMap<string[], Record<string, string>>(), []);
  const rows = useMemo(
    () =>
      list.entries.map((entry) => {
        const row = columns.map((column) => String(entry[column] ?? ""));
        entryOf.set(row, entry);
        return row;
      }),
    [list, columns],
  );
  const toEntry = (row: string[]): Record<string, string> =>
    entryOf.get(row) ??
    Object.fromEntries(
      columns.map((column, at) => [column, row[at] ?? ""]).filter(([column, cell]) => cell || column === "value"),
    );
  return (
    <Sheet
      columns={columns}
      rows={rows}
      onRows={onEdit && ((next) => onEdit({ ...list, entries: next.map(toEntry) }))}
    />
  );
}

function GridEditor(props: Props & { checked: Checked }): VNode {
  const { original, content, onEdit, checked } = props;
  const table = content as unknown as Table;
  const onColumns = onEdit && ((columns: string[], rows: string[][]): void => onEdit({ ...table, columns, rows }));
  const stored = original.before as unknown as List;
  const isManaged = original.kind === "list" && hasOutsideMaintainer(stored);
  return (
    <div class="aside">
      <div class="stack">
        {isManaged ? (
          <ManagedList name={original.name} list={stored} />
        ) : (
          <Card>
            {original.kind === "list" ? (
              <ListSheet {...props} />
            ) : (
              <Sheet
                {...table}
                onRows={onColumns && ((rows) => onColumns(table.columns, rows))}
                onColumns={onColumns}
              />
            )}
          </Card>
        )}
        {original.kind === "list" && original.revision > 0 && <PeopleRows name={original.name} />}
      </div>
      <div class="stack">
        <Remarks checked={checked} of={[original]} />
        {onEdit && !isManaged && <Upload {...props} />}
        {onEdit && original.kind === "list" && <MaintainerSelect list={content as unknown as List} onEdit={onEdit} />}
      </div>
    </div>
  );
}

function Editing({ original }: { original: Original }): VNode {
  const edit = findEdit(original.kind, original.name);
  const content = contentOf(original);
  const checked = useCheck(original);
  const props = {
    original,
    checked,
    onEdit: mayDraft() ? (after: Content): void => setEdit(edit ?? original, after) : undefined,
  };
  if (typeof content === "string") return <TextEditor {...props} content={content} />;
  return ["list", "table"].includes(original.kind) ? (
    <GridEditor {...props} content={content} />
  ) : (
    <Area label="Value" value={JSON.stringify(content, null, 2)} rows={16} readOnly onChange={() => undefined} />
  );
}

export function ObjectPage({ name }: { name: string }): VNode {
  const kind = route.value.parts[1] as Kind;
  const loaded = useLoad(() => readOriginal(kind, name), [kind, name]);
  const edit = findEdit(kind, name);
  return (
    <>
      <Heading
        title={name}
        about={
          <>
            {words(kind)} {loaded.value?.revision === 0 && "that does not exist yet"}{" "}
            {edit && <Badge word="draft" text="edited" />}
          </>
        }
      >
        <a class="button" href={link(["history"], { kind, name })}>
          History
        </a>
        {edit && (
          <button
            class="danger"
            onClick={() => confirm(`Discard your edits of ${name}?`) && setEdit(edit, edit.before)}
          >
            Discard
          </button>
        )}
        {!edit && mayDraft() && loaded.value?.revision === 0 && (
          <button class="primary" onClick={() => loaded.value && setEdit(loaded.value, template(loaded.value))}>
            Add to my edits
          </button>
        )}
        {draft.value.length > 0 && (
          <a class="button primary" href="#/change">
            Review the change
          </a>
        )}
      </Heading>
      <Data of={loaded}>{(original) => <Editing original={original} />}</Data>
    </>
  );
}
