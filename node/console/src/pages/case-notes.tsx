// The notes of a case. A note can have several lines, so Enter alone does not send it.
import type { VNode } from "preact";
import { useRef } from "preact/hooks";
import { type Api, post } from "../api";
import { setTyped, typed } from "../typed";
import { Form } from "../ui/action";
import { Area, Card, Time } from "../ui/basics";
import { Shortcut } from "../ui/shortcut";
import "./cases.css";

export function CaseNotes({
  id,
  notes,
  onAdded,
}: {
  id: number;
  notes: Api["CaseNote"][];
  onAdded: () => void;
}): VNode {
  const subject = `case ${id}`;
  const text = typed(subject);
  const editor = useRef<HTMLDivElement>(null);
  const area = (): HTMLTextAreaElement | null | undefined => editor.current?.querySelector("textarea");

  const add = async (): Promise<void> => {
    await post("/v1/cases/{key}/notes", { text }, { key: id });
    setTyped(subject, "");
    // Shortcuts work only outside the input.
    area()?.blur();
    onAdded();
  };
  const handleKey = (event: KeyboardEvent): void => {
    if (event.key === "Escape") area()?.blur();
    if (event.key === "Enter" && (event.ctrlKey || event.metaKey) && text.trim()) area()?.form?.requestSubmit();
  };

  const write = (
    <button aria-keyshortcuts="W" onClick={() => area()?.focus()}>
      Write
      <Shortcut name="W" />
    </button>
  );
  return (
    <Card title="Notes" side={write}>
      {notes.length > 0 && (
        <ul class="bare">
          {notes.map((note, position) => (
            <li key={position}>
              <p class="written">{note.text}</p>
              <small>
                {note.by} · <Time at={note.at} />
              </small>
            </li>
          ))}
        </ul>
      )}
      <div ref={editor} class="case-notes" onKeyDown={handleKey}>
        <Form verb="Add the note" disabled={!text.trim()} onSubmit={add}>
          <Area label="New note" rows={3} value={text} onChange={(value) => setTyped(subject, value)} />
          <small>
            <kbd>Ctrl Enter</kbd> adds it. <kbd>Esc</kbd> leaves this field.
          </small>
        </Form>
      </div>
    </Card>
  );
}
