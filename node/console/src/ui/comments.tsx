// What people have written about a draft.
import type { VNode } from "preact";
import { setTyped, typed } from "../typed";
import { Form } from "./action";
import { Card, Empty, Input, Time } from "./basics";

interface Props {
  written: { by: string; at: string; text: string }[];
  onAdd?: (text: string) => Promise<unknown>;
  /** The name under which the browser keeps an unsent text. */
  subject: string;
}

export function Comments({ written, onAdd, subject }: Props): VNode {
  const text = typed(subject);
  const setText = (text: string): void => setTyped(subject, text);
  const add = async (): Promise<void> => {
    await onAdd?.(text);
    setText("");
  };

  return (
    <Card title="Comments">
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
        <Form verb="Add the comment" onSubmit={add}>
          <Input label="New comment" value={text} onChange={setText} required maxLength={2_000} />
        </Form>
      )}
    </Card>
  );
}
