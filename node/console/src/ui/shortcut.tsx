// A key that presses the button or the link in which it is shown.
import type { VNode } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";

function isCommand(event: KeyboardEvent): boolean {
  const isTyping =
    event.target instanceof Element && event.target.closest("input, textarea, select, [contenteditable]");
  return !(
    isTyping ||
    event.repeat ||
    event.ctrlKey ||
    event.metaKey ||
    event.altKey ||
    document.querySelector("dialog[open]")
  );
}

export function Shortcut({ name }: { name: string }): VNode {
  const shown = useRef<HTMLElement>(null);
  useLayoutEffect(() => {
    const press = (event: KeyboardEvent): void => {
      if (event.key.toUpperCase() !== name || !isCommand(event)) return;
      event.preventDefault();
      shown.current?.parentElement?.click();
    };
    addEventListener("keydown", press);
    return () => removeEventListener("keydown", press);
  }, [name]);
  return (
    <kbd ref={shown} aria-hidden>
      {name}
    </kbd>
  );
}
