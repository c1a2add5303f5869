// A grid of text cells. It draws only the rows in view, so its length does not matter.
import type { VNode } from "preact";
import { useMemo, useRef, useState } from "preact/hooks";
import { count } from "../format";
import { Input } from "./basics";

const ROW_PX = 32;
const ROWS_DRAWN = 28;

/** Parses what a spreadsheet puts on the clipboard: tabs between cells, and quotes around line breaks. */
function parseClipboard(text: string): string[][] {
  const rows: string[][] = [[]];
  const cell = /(?:"((?:[^"]|"")*)"(?=[\t\n]|$)|([^\t\n]*))([\t\n]|$)/g;
  for (const [, quoted, plain = "", end] of text.replace(/\r\n?/g, "\n").replace(/\n$/, "").matchAll(cell)) {
    rows.at(-1)?.push(quoted?.replaceAll('""', '"') ?? plain);
    if (!end) break;
    if (end === "\n") rows.push([]);
  }
  return rows;
}

interface Props {
  columns: string[];
  rows: string[][];
  /** Absent for a reader. */
  onRows?: (rows: string[][]) => void;
  onColumns?: (columns: string[], rows: string[][]) => void;
}

export function Sheet({ columns, rows, onRows, onColumns }: Props): VNode {
  const [filter, setFilter] = useState("");
  const [top, setTop] = useState(0);
  const [remark, setRemark] = useState("");
  const box = useRef<HTMLDivElement>(null);
  // An edited row stays in view, even if it no longer matches.
  const shown = useMemo(() => {
    const wanted = filter.toLowerCase();
    return [...rows.keys()].filter((at) => !wanted || rows[at]?.some((cell) => cell.toLowerCase().includes(wanted)));
  }, [rows.length, filter]);
  const first = Math.max(0, Math.min(Math.floor(top / ROW_PX) - 6, shown.length - ROWS_DRAWN));

  const write = (position: number, column: number, block: string[][]): void => {
    const next = [...rows];
    block.forEach((cells, down) => {
      const at = shown[position + down] ?? next.length;
      next[at] = columns.map((_, across) => cells[across - column] ?? next[at]?.[across] ?? "");
    });
    onRows?.(next);
  };
  const paste = (event: ClipboardEvent, position: number, column: number): void => {
    const text = event.clipboardData?.getData("text/plain") ?? "";
    if (!onRows || !/[\t\n]/.test(text)) return;
    event.preventDefault();
    const block = parseClipboard(text);
    const hasHeader = block[0]?.every((cell, across) => cell === columns[column + across]);
    const isTooWide = block.some((cells) => cells.slice(columns.length - column).some(Boolean));
    const note = hasHeader ? " The first line had the names of the columns, and was left out." : "";
    setRemark(
      isTooWide
        ? "Nothing was pasted: the cells reach beyond the last column."
        : `Rows pasted: ${count(block.length - Number(hasHeader))}.${note}`,
    );
    if (!isTooWide) write(position, column, block.slice(Number(hasHeader)));
  };
  const move = (event: KeyboardEvent, position: number, column: number): void => {
    const down = { ArrowDown: 1, Enter: 1, ArrowUp: -1 }[event.key];
    if (down) box.current?.querySelector<HTMLElement>(`[data-cell="${position + down}:${column}"]`)?.focus();
  };
  const addRow = (): void => {
    setFilter("");
    onRows?.([...rows, columns.map(() => "")]);
    setTimeout(() => box.current?.scrollTo(0, box.current.scrollHeight), 30);
  };

  return (
    <>
      <div class="row fields">
        <Input
          label={`Filter (${count(shown.length)} of ${count(rows.length)} rows)`}
          type="search"
          value={filter}
          onChange={setFilter}
        />
        {onRows && <button onClick={addRow}>Add row</button>}
        {onColumns && (
          <button
            onClick={() =>
              onColumns(
                [...columns, ""],
                rows.map((row) => [...row, ""]),
              )
            }
          >
            Add column
          </button>
        )}
        <small role="status">{remark || (onRows && "Paste from a spreadsheet into any cell.")}</small>
      </div>
      <div
        class="scroll sheet"
        ref={box}
        tabIndex={0}
        role="group"
        aria-label="Cells"
        onScroll={(event) => setTop(event.currentTarget.scrollTop)}
      >
        <div style={{ height: `${(shown.length + 1) * ROW_PX}px` }}>
          <div class="line top">
            <span class="margin">Row</span>
            {columns.map((name, column) => (
              <input
                key={column}
                aria-label={`Name of column ${column + 1}`}
                value={name}
                readOnly={!onColumns}
                onInput={(event) => onColumns?.(columns.with(column, event.currentTarget.value), rows)}
              />
            ))}
            {onRows && <span class="margin" />}
          </div>
          {shown.slice(first, first + ROWS_DRAWN).map((at, offset) => (
            <div class="line" key={at} style={{ top: `${(first + offset + 1) * ROW_PX}px` }}>
              <span class="margin">{at + 1}</span>
              {columns.map((name, column) => (
                <input
                  key={column}
                  aria-label={`${name}, row ${at + 1}`}
                  data-cell={`${first + offset}:${column}`}
                  value={rows[at]?.[column] ?? ""}
                  readOnly={!onRows}
                  spellcheck={false}
                  onInput={(event) => write(first + offset, column, [[event.currentTarget.value]])}
                  onPaste={(event) => paste(event, first + offset, column)}
                  onKeyDown={(event) => move(event, first + offset, column)}
                />
              ))}
              {onRows && (
                <button
                  class="margin"
                  aria-label={`Delete row ${at + 1}`}
                  onClick={() => onRows(rows.toSpliced(at, 1))}
                >
                  ×
                </button>
              )}
            </div>
          ))}
        </div>
      </div>
    </>
  );
}
