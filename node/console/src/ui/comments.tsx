// What people have written about a case or a draft.
import type { VNode } from "preact";
import { useRef } from "preact/hooks";
import { setTyped, typed } from "../typed";
import { Form } from "./action";
import { Card, Empty, Input, Time } from "./basics";
import { Shortcut } from "./shortcut";

interface Props {
  noun: "note" | "comment";
  written: { by: string; at: string; text: string }[];
  onAdd?: (text: string) => Promise<unknown>;
  shortcut?: string;
  /** The name under which the browser keeps an unsent text. */
  subject: string;
}

export function Comments({ noun, written, onAdd, shortcut, subject }: Props): VNode {
  const text = typed(subject);
  const setText = (text: string): void => setTyped(subject, text);
  const form = useRef<HTMLDivElement>(null);
  const input = (): HTMLElement | null | undefined => form.current?.querySelector("input");
  const add = async (): Promise<void> => {
    await onAdd?.(text);
    setText("");
    // Shortcuts work only outside the input.
    if (shortcut) input()?.blur();
  };
  const write = onAdd && shortcut && (
    <button aria-keyshortcuts={shortcut} onClick={() => input()?.focus()}>
      Write
      <Shortcut name={shortcut} />
    </button>
  );
  return (
    <Card title={noun === "note" ? "Notes" : "Comments"} side={write}>
      {!written.length && !onAdd && <Empty>None.</Empty>}
      {written.length > 0 && (
        <ul class="bare">
          {written.map((it, at) => (
            <li key={at}>
              <p class="written">{it.text}</p>
              <small>
                {it.by} · <Time at={it.at} />
              </small>
            </li>
          ))}
        </ul>
      )}
      {onAdd && (
        <div ref={form} onKeyDown={(event) => event.key === "Escape" && input()?.blur()}>
          <Form verb={`Add the ${noun}`} onSubmit={add}>
            <Input
              label={`New ${noun}`}
              value={text}
              onChange={setText}
              required
              maxLength={2_000}
              placeholder={shortcut && "Enter adds it. Esc leaves this field."}
            />
          </Form>
        </div>
      )}
    </Card>
  );
}
