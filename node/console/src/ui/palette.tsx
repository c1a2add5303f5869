// The command palette: any page, rule, case, decision or value by typing.
import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { failureOf, get, type Kind, objects, type Stored, unlessMissing } from "../api";
import { caseLink } from "../cases";
import { words } from "../format";
import { kinds, kindsWithTab } from "../kinds";
import { useLoad } from "../load";
import { flowOf, flows, indexedFields, type RuleSet } from "../objects";
import { go, link, objectLink, OWN_PAGES, ruleLink } from "../router";
import { type Found, searchAll } from "../search";
import { noun } from "../wording";
import { Dialog } from "./action";
import { Failed } from "./basics";
import { unitOf, valueOf } from "./values";

type Option = [title: string, address: string, kind?: string];
const ALIASES_SOUGHT = 3_000;

/** Reads the names of the objects that have a tab or a page. */
async function readObjects(): Promise<Stored<null>[]> {
  const shown = [...kindsWithTab().map(({ kind }) => kind), ...(Object.keys(OWN_PAGES) as Kind[])];
  return (await Promise.all(shown.map((kind) => objects(kind, false)))).flat();
}

async function readRules(): Promise<Option[]> {
  const sets = await objects<RuleSet>("rule_set");
  return sets.flatMap(({ name, body }) =>
    body.rules.map(({ id }): Option => [id, ruleLink(body.flow, name, id), `rule of ${words(body.flow)}`]),
  );
}

/** Finds a value by the start of its alias, which pages show. No index has that. */
async function findShortAlias(start: string): Promise<Option[]> {
  const { decisions } = await searchAll({}, ALIASES_SOUGHT);
  const values = decisions.flatMap((it) => [
    unitOf(it),
    ...Object.keys(it.aliases ?? {}).map((field) => valueOf(it, field)),
  ]);
  const one = values.find((it) => it?.key.startsWith(`alias${start}`));
  if (!one) throw new Error("No recent decision has this short name. Ask for the link of its page.");
  return [[one.title, one.address, noun(one.field)]];
}

/** Asks the records what a text is. */
async function findRecords(text: string): Promise<Option[]> {
  const start = /(?:^| )(~[\w-]{6})$/.exec(text)?.[1];
  if (start) return findShortAlias(start);
  const number = /^(?:case )?#?(\d{1,12})$/i.exec(text)?.[1];
  const one = number && (await get("/v1/cases/{key}", { key: Number(number) }).catch(unlessMissing));
  const found: Option[] = one ? [[`Case ${one.id}`, caseLink(one), "case"]] : [];
  const fields = new Set(
    (await flows()).flatMap(({ body }) =>
      indexedFields(body).filter((name) => name !== body.unit || text.startsWith("alias~")),
    ),
  );
  // A text need not fit every field.
  const unlessUnfit = (error: unknown): Promise<null> | null =>
    [400, 422].includes(failureOf(error).status) ? null : Promise.reject(error);
  const first = async (filter: string): Promise<Found | undefined> =>
    (await searchAll({ [filter]: text }, 1).catch(unlessUnfit))?.decisions[0];
  const [ofUnit, ofRequest] = await Promise.all([first("unit"), first("request_id")]);
  if (ofUnit) found.push([text, link(["units", ofUnit.unit_alias ?? text]), noun(flowOf(ofUnit.flow)?.unit)]);
  if (ofRequest) found.push([text, link(["decisions", ofRequest.decision_id]), "request id"]);
  for (const field of fields) {
    const one = await first(`field.${field}`);
    if (one) found.push([text, link(["values", field, one.aliases?.[field] ?? text]), noun(field)]);
  }
  return found;
}

function Finder({ pages, close }: { pages: Option[]; close: () => void }): VNode {
  const [text, setText] = useState("");
  const [chosen, setChosen] = useState(0);
  const known = useLoad(readObjects, [kinds.value]).value ?? [];
  const typed = text.trim();
  const rules = useLoad(readRules, []).value ?? [];
  const records = useLoad(async () => (typed ? findRecords(typed) : []), [typed], { delayMs: 250, isFixed: true });
  const all = [
    ...pages,
    ...rules,
    ...known.map(({ kind, name }): Option => [
      name,
      kind === "queue" ? link(["cases", name]) : objectLink(kind, name),
      words(kind),
    ]),
  ];
  const found = all.filter(([title]) => words(title.toLowerCase()).includes(words(typed.toLowerCase()))).slice(0, 12);
  if (/^[0-9A-Z]{26}$/.test(typed)) found.unshift([typed, link(["decisions", typed]), "decision"]);
  found.push(...(records.value ?? []));
  // Enter may come before the result.
  const [isAwaited, setAwaited] = useState(false);
  const open = (option?: Option): void => {
    if (!option) return setAwaited(true);
    close();
    go(option[1]);
  };
  useEffect(() => void (isAwaited && open(found[0])), [isAwaited, found.length]);
  const press = (event: KeyboardEvent): void => {
    const step = { ArrowDown: 1, ArrowUp: found.length - 1, Enter: 0 }[event.key];
    if (step === undefined) return;
    event.preventDefault();
    if (event.key === "Enter") open(found[chosen]);
    else setChosen((chosen + step) % (found.length || 1));
  };
  const type = (value: string): void => {
    setText(value);
    setChosen(0);
    setAwaited(false);
  };
  return (
    <>
      <input
        type="text"
        role="combobox"
        aria-label="Page, object, rule, case, request id or value"
        placeholder="A card, an account, a request id, a case or a rule"
        aria-expanded
        aria-controls="found"
        aria-activedescendant={found.length ? `found-${chosen}` : undefined}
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
      <Failed failure={records.failure} />
      <small role="status">
        {records.isCurrent
          ? !found.length && records.value && "Nothing was found. A value must be whole."
          : "Searching the records…"}
      </small>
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
