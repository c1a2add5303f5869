// The entries of a list that no draft replaces whole: people's rows, and a publisher's edition.
import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import { type Api, type Fields, get, may, objects, post } from "../api";
import { count, moment, NONE } from "../format";
import { useLoad } from "../load";
import type { List, RuleSet } from "../objects";
import { Action } from "../ui/action";
import { Area, Card, Failed, Input, Rows, Select } from "../ui/basics";
import { ENDS } from "./block";

type Entry = Api["FoundEntry"]["present"][number];
type Row = Api["ListRow"];

const SHOWN_MAX = 200;
/** The newest rows in which a filter searches. It finds a whole value in all of them. */
const SEARCHED_MAX = 10_000;
const DAY_MS = 86_400_000;
const LISTED_CALL = /listed\(\s*["']([\w.-]+)["']\s*,\s*(\w+)\s*\)/g;

export const hasOutsideMaintainer = ({ managed_by }: List): boolean =>
  managed_by === "publisher" || managed_by === "reviewers";

const patchOf = (name: string, body: Fields): { changes: Api["ObjectChange"][] } => ({
  changes: [{ kind: "list", name, op: "patch", body }],
});

function AddEntries({ name }: { name: string }): VNode {
  const [text, setText] = useState("");
  const [days, setDays] = useState("30");
  const values = text.split("\n").flatMap((line) => line.trim() || []);
  const expires = useMemo(() => new Date(Date.now() + Number(days) * DAY_MS).toISOString(), [days, text]);

  return (
    <Card title="New entries">
      <Area label="Values, one in a line" value={text} onChange={setText} rows={3} />
      <Select label="End" value={days} onChange={setDays} options={ENDS} />
      <div class="row">
        <Action
          title="Add"
          disabled={!values.length}
          route="/v1/changes"
          body={patchOf(name, { add: values.map((value) => ({ value, expires })) })}
          words={["admin", "list", "add", name, ...values, "--expires", expires]}
          onDone={() => setText("")}
        />
      </div>
    </Card>
  );
}

/** Returns the entries that are hashes of a value or of its alias. Only the node can compute them. */
async function findHashes(list: string, value: string): Promise<string[]> {
  const readers = new Map<string, { flow: string; field: string }>();
  for (const { body } of await objects<RuleSet>("rule_set")) {
    const calls = body.rules.flatMap((rule) => [...(rule.when ?? "").matchAll(LISTED_CALL)]);
    for (const [, name, field = ""] of calls)
      if (name === list) readers.set(`${body.flow}/${field}`, { flow: body.flow, field });
  }

  // An alias belongs to one field, so the look-ups for the other fields fail.
  const lookUps = [...readers.values()].map((reader) => post("/v1/trials/entry", { ...reader, list, value }));
  const results = await Promise.allSettled(lookUps);
  const found = results.flatMap((result) => (result.status === "fulfilled" ? [result.value] : []));
  if (!found.length && results[0]?.status === "rejected") throw results[0].reason;
  return found.flatMap(({ present }) => present.map((entry) => entry.value));
}

const includes = (texts: (string | null | undefined)[], sought: string): boolean =>
  texts.join(" ").toLowerCase().includes(sought.toLowerCase());
const shorten = (value: string): string => value.replace(/^hash:\w{32}:(\w{12})\w{52}$/, "hash $1…");

/** Returns the newest rows that have a text anywhere, or that are hashes of it. */
async function findRows(name: string, sought: string, ended: boolean): Promise<Row[]> {
  const read = async (filter: { limit?: number; value?: string }): Promise<Row[]> =>
    (await get("/v1/lists/{name}/rows", { name, ended, ...filter })).rows;
  if (!sought) return read({ limit: SHOWN_MAX + 1 });

  const newest = await read({ limit: SEARCHED_MAX });
  const needsHashes = may("editor") && newest.some((row) => row.value.startsWith("hash:"));
  const values = new Set([sought, ...(needsHashes ? await findHashes(name, sought) : [])]);
  const exact = await Promise.all([...values].map((value) => read({ value })));
  const partial = newest.filter(({ value, comment, added, qualifiers }) =>
    includes([value, comment, added.author, added.why, ...Object.values(qualifiers)], sought),
  );
  const byId = new Map([...exact.flat(), ...partial].map((row) => [row.id, row]));
  return [...byId.values()].sort((one, other) => other.id - one.id);
}

function describeEnd({ expires, removed }: Row): string {
  if (removed) return `${moment(removed.at, "minute")}, by ${removed.author}`;
  return expires ? moment(expires, "minute") : NONE;
}

/** What people have added to a list or taken off it. */
export function PeopleRows({ name }: { name: string }): VNode {
  const [filter, setFilter] = useState("");
  const [shown, setShown] = useState("active");
  const sought = filter.trim();
  const loaded = useLoad(() => findRows(name, sought, shown === "all"), [name, sought, shown], {
    delayMs: sought ? 250 : 0,
    keeps: true,
  });
  const rows = loaded.value ?? [];

  const removal = ({ id, hides, removed }: Row): VNode | string =>
    removed ? (
      NONE
    ) : (
      <Action
        key={id}
        title={hides ? "Bring back" : "Remove"}
        disabled={!may("editor")}
        route="/v1/changes"
        body={patchOf(name, { remove_rows: [id] })}
        words={["admin", "list", "remove", name, "--row", String(id)]}
      />
    );

  return (
    <>
      <Card title="Entries from people">
        <p>The newest come first. Rollbacks and deployments leave them alone.</p>
        <Input label="Find an entry" type="search" value={filter} onChange={setFilter} />
        <small>A sensitive value is stored as a hash. An editor finds it by the whole value, or by its alias.</small>
        <Select
          label="Show"
          value={shown}
          onChange={setShown}
          options={[
            ["active", "Entries in effect"],
            ["all", "Ended entries too"],
          ]}
        />
        <Failed failure={loaded.failure} />
        <Rows
          name="Entries from people"
          rows={rows.slice(0, SHOWN_MAX)}
          empty="No entry."
          columns={[
            ["Value", (row) => shorten(row.value) + (row.hides ? " (taken off the list)" : "")],
            ["Author", (row) => row.added.author],
            ["Reason", (row) => row.comment ?? (row.added.why || NONE)],
            ["Case", (row) => row.qualifiers.case ?? NONE],
            ["Added", (row) => moment(row.added.at, "minute")],
            ["End", describeEnd],
            ["Action", removal],
          ]}
        />
        {rows.length > SHOWN_MAX && <small>The newest {SHOWN_MAX} are shown.</small>}
      </Card>
      {may("editor") && <AddEntries name={name} />}
    </>
  );
}

/** The list's own entries, where no editor may replace them. */
export function ManagedList({ name, list }: { name: string; list: List }): VNode {
  const [filter, setFilter] = useState("");
  const found = useMemo(
    () =>
      (list.entries as unknown as Entry[]).filter(({ value, comment, qualifiers }) =>
        includes([value, comment, ...Object.values(qualifiers ?? {})], filter.trim()),
      ),
    [list, filter],
  );

  const isPublished = list.managed_by === "publisher";
  const column = (title: string, qualifier: string): [string, (entry: Entry) => string] => [
    title,
    (entry) => entry.qualifiers?.[qualifier] ?? NONE,
  ];
  const removal = ({ value }: Entry): VNode => (
    <Action
      key={value}
      title="Take off"
      disabled={!may("editor")}
      route="/v1/changes"
      body={patchOf(name, { remove: [value] })}
      words={["admin", "list", "remove", name, value]}
    />
  );

  return (
    <Card>
      <p>
        {isPublished
          ? `Imports maintain this list. Its publisher's edition has ${list.published ? `the date ${list.published}` : "no date"}.`
          : "The list began with these entries."}{" "}
        Rollbacks and deployments leave its entries alone.
      </p>
      <Input label="Filter" type="search" value={filter} onChange={setFilter} />
      <Rows
        name="Entries"
        rows={found.slice(0, SHOWN_MAX)}
        empty="No entry."
        columns={
          isPublished
            ? [
                ["Value", (entry) => entry.value],
                column("Id", "id"),
                column("Born", "born"),
                column("Country", "country"),
                column("Aliases", "aliases"),
              ]
            : [
                ["Value", (entry) => shorten(entry.value)],
                ["Comment", (entry) => entry.comment ?? NONE],
                ["Action", removal],
              ]
        }
      />
      {found.length > SHOWN_MAX && (
        <small>
          {SHOWN_MAX} of {count(found.length)} are shown.
        </small>
      )}
    </Card>
  );
}

/** The choice of a list's maintainer, which goes into the draft. */
export function MaintainerSelect({ list, onEdit }: { list: List; onEdit: (list: Fields) => void }): VNode {
  const unset: [string, string][] = list.managed_by ? [] : [["", "not declared"]];
  const seeded: [string, string][] = list.managed_by === "reviewers" ? [["reviewers", "the first file only"]] : [];
  return (
    <Card title="Maintainer">
      <Select
        label="The list's own entries come from"
        value={list.managed_by ?? ""}
        onChange={(managed_by) => onEdit({ ...list, managed_by })}
        options={[...unset, ["folder", "files and this editor"], ["publisher", "a publisher"], ...seeded]}
      />
    </Card>
  );
}
