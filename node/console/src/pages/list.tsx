// A list that a publisher or reviewers maintain. Its entries are facts, so no draft replaces them whole.
import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import { type Api, type Fields, may, objects, post } from "../api";
import { count, moment, NONE } from "../format";
import { useLoad } from "../load";
import type { List, RuleSet } from "../objects";
import { Action } from "../ui/action";
import { Area, Card, Failed, Input, Rows, Select } from "../ui/basics";
import { ENDS } from "./block";

type Entry = Api["FoundEntry"]["present"][number];

const SHOWN_MAX = 200;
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

export function ManagedList({ name, list }: { name: string; list: List }): VNode {
  const [filter, setFilter] = useState("");
  const sought = filter.trim();
  const needsHashes = !!sought && may("editor") && list.entries.some((entry) => entry.value?.startsWith("hash:"));
  const hashes = useLoad<string[]>(async () => (needsHashes ? findHashes(name, sought) : []), [name, sought], {
    delayMs: 250,
  });
  const found = useMemo(() => {
    const textOf = ({ value, comment, qualifiers }: Entry): string =>
      [value, comment, ...Object.values(qualifiers ?? {})].join(" ").toLowerCase();
    return (list.entries as unknown as Entry[]).filter(
      (entry) => textOf(entry).includes(sought.toLowerCase()) || hashes.value?.includes(entry.value),
    );
  }, [list, sought, hashes.value]);

  const isReviewed = list.managed_by === "reviewers";
  const column = (title: string, qualifier: string): [string, (entry: Entry) => string] => [
    title,
    (entry) => entry.qualifiers?.[qualifier] ?? NONE,
  ];
  const removal = ({ value }: Entry): VNode => (
    <Action
      key={value}
      title="Remove"
      disabled={!may("editor")}
      route="/v1/changes"
      body={patchOf(name, { remove: [value] })}
      words={["admin", "list", "remove", name, value]}
    />
  );

  return (
    <div class="stack">
      <Card>
        <p>
          {isReviewed
            ? "Reviewers maintain this list. The newest entries come first."
            : `Imports maintain this list. Its publisher's edition has ${list.published ? `the date ${list.published}` : "no date"}.`}{" "}
          Rollbacks and deployments leave its entries alone.
        </p>
        <Input label="Filter" type="search" value={filter} onChange={setFilter} />
        {isReviewed && (
          <small>A sensitive value is stored as a hash. An editor finds it by the whole value, or by its alias.</small>
        )}
        <Failed failure={hashes.failure} />
        <Rows
          name="Entries"
          rows={isReviewed ? found.slice(-SHOWN_MAX).reverse() : found.slice(0, SHOWN_MAX)}
          empty="No entry."
          columns={
            isReviewed
              ? [
                  ["Value", (entry) => entry.value.replace(/^hash:\w{32}:(\w{12})\w{52}$/, "hash $1…")],
                  column("Author", "author"),
                  ["Reason", (entry) => entry.comment ?? NONE],
                  column("Case", "case"),
                  ["End", (entry) => (entry.expires ? moment(entry.expires, "minute") : NONE)],
                  ["Action", removal],
                ]
              : [
                  ["Value", (entry) => entry.value],
                  column("Id", "id"),
                  column("Born", "born"),
                  column("Country", "country"),
                  column("Aliases", "aliases"),
                ]
          }
        />
        {found.length > SHOWN_MAX && (
          <small>
            {SHOWN_MAX} of {count(found.length)} are shown.
          </small>
        )}
      </Card>
      {isReviewed && may("editor") && <AddEntries name={name} />}
    </div>
  );
}

/** The choice of a list's maintainer, which goes into the draft. */
export function MaintainerSelect({ list, onEdit }: { list: List; onEdit: (list: Fields) => void }): VNode {
  const unset: [string, string][] = list.managed_by ? [] : [["", "not declared"]];
  return (
    <Card title="Maintainer">
      <Select
        label="The entries come from"
        value={list.managed_by ?? ""}
        onChange={(managed_by) => onEdit({ ...list, managed_by })}
        options={[
          ...unset,
          ["folder", "files and this editor"],
          ["publisher", "a publisher"],
          ["reviewers", "reviewers"],
        ]}
      />
    </Card>
  );
}
