// The command palette: any page, object, decision or unit by typing.
import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { type Kind, objects, type Stored } from "../api";
import { words } from "../format";
import { kinds, kindsWithTab } from "../kinds";
import { useLoad } from "../load";
import { go, link, objectLink, OWN_PAGES } from "../router";
import { Dialog } from "./action";

type Option = [title: string, address: string, kind?: string];

/** Reads the names of the objects that have a tab or a page. */
async function readObjects(): Promise<Stored<null>[]> {
  const shown = [...kindsWithTab().map(({ kind }) => kind), ...(Object.keys(OWN_PAGES) as Kind[])];
  return (await Promise.all(shown.map((kind) => objects(kind, false)))).flat();
}

function Finder({ pages, close }: { pages: Option[]; close: () => void }): VNode {
  const [text, setText] = useState("");
  const [chosen, setChosen] = useState(0);
  const known = useLoad(readObjects, [kinds.value]).value ?? [];
  const typed = text.trim();
  const all = [
    ...pages,
    ...known.map(({ kind, name }): Option => [
      name,
      kind === "queue" ? link(["cases", name]) : objectLink(kind, name),
      words(kind),
    ]),
  ];
  const found = all.filter(([title]) => title.toLowerCase().includes(typed.toLowerCase())).slice(0, 12);
  if (/^[0-9A-Z]{26}$/.test(typed)) found.unshift([typed, link(["decisions", typed]), "decision"]);
  if (typed)
    found.push(
      [typed, link(["units", typed]), "unit"],
      [typed, link(["decisions"], { request_id: typed, period: "90d" }), "request id"],
    );
  const open = (option?: Option): void => {
    close();
    if (option) go(option[1]);
  };
  const press = (event: KeyboardEvent): void => {
    const step = { ArrowDown: 1, ArrowUp: found.length - 1, Enter: 0 }[event.key];
    if (step === undefined) return;
    event.preventDefault();
    if (event.key === "Enter") open(found[chosen]);
    else setChosen((chosen + step) % found.length);
  };
  const type = (value: string): void => {
    setText(value);
    setChosen(0);
  };
  return (
    <>
      <input
        type="text"
        role="combobox"
        aria-label="Page, object, decision or unit"
        aria-expanded
        aria-controls="found"
        aria-activedescendant={`found-${chosen}`}
        autofocus
        value={text}
        onInput={(event) => type(event.currentTarget.value)}
        onKeyDown={press}
      />
      <ul id="found" class="options" role="listbox" aria-label="Results">
        {found.map((option, at) => (
          <li key={at} id={`found-${at}`} role="option" aria-selected={at === chosen} onClick={() => open(option)}>
            {option[0]}
            <small>{option[2] ?? "page"}</small>
          </li>
        ))}
      </ul>
    </>
  );
}

export function Palette({ pages }: { pages: Option[] }): VNode {
  const [isOpen, setOpen] = useState(false);
  useEffect(() => {
    const press = (event: KeyboardEvent): void => {
      if (event.key !== "k" || !(event.ctrlKey || event.metaKey)) return;
      event.preventDefault();
      setOpen(true);
    };
    addEventListener("keydown", press);
    return () => removeEventListener("keydown", press);
  }, []);
  const close = (): void => setOpen(false);
  return (
    <>
      <button class="head" onClick={() => setOpen(true)}>
        Go to…<small>Ctrl K</small>
      </button>
      {isOpen && (
        <Dialog title="Go to" onClose={close}>
          <Finder pages={pages} close={close} />
        </Dialog>
      )}
    </>
  );
}
