// The history: who changed what and why, and the way back.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Api, file, get, type Kind, may, object } from "../api";
import { asText } from "../draft";
import { count, plural, precise, words } from "../format";
import { findKind, isEditedAsText, kinds } from "../kinds";
import { useLoad } from "../load";
import { isSession } from "../objects";
import { go, here, link, objectLink, route } from "../router";
import { Action } from "../ui/action";
import { Card, Data, Empty, Heading, Note, Select, Time } from "../ui/basics";
import { Diff } from "../ui/diff";
import { authorOf, capital, reasonOf } from "../wording";
import { Recall } from "./recall";

type Entry = Api["HistoryEntry"];

/** Returns whether the rollback of a revision includes a kind. It leaves access and automatic actions as they are. */
function isRolledBack(kind: string): boolean {
  const isSpared = kind === "key" || kind === "member" || kind === "automation";
  return !isSpared && !!findKind(kind)?.can_be_restored;
}

export function byRevision(entries: Entry[]): { head: Entry; entries: Entry[] }[] {
  const heads = entries.filter((entry, at) => entries[at - 1]?.revision !== entry.revision);
  return heads.map((head) => ({ head, entries: entries.filter((entry) => entry.revision === head.revision) }));
}

/** Returns the lines in which people compare two versions. The hash stands for the weights and the histograms. */
function describeModel({ manifest, content_hash, owner, purpose, review_by }: Api["ModelObject"]): string {
  const metrics = Object.entries(manifest.metrics).map(([metric, value]) => [words(metric), roundMetric(value)]);
  const facts = [
    ["version", manifest.version],
    ["content", content_hash.slice(0, 16)],
    ["task", `${manifest.task} by ${words(manifest.network)}`],
    ["owner", owner],
    ["purpose", purpose],
    ["review by", review_by],
    ...metrics,
    ...manifest.labels.map((label) => ["label", label]),
    ...manifest.columns.map((column) => ["column", column.name]),
  ];

  const known = facts.filter(([, value]) => value != null);
  return known.map(([name, value]) => `${name}: ${value}\n`).join("");
}

const roundMetric = (value?: number | null): string => (Number.isInteger(value) ? count(value) : precise(value));

async function textsOf({ kind, name, revision, before, after }: Entry): Promise<[string, string]> {
  const read = async (exists: unknown, at: number): Promise<string> => {
    if (!exists) return "";
    if (kind === "model") return describeModel((await object<Api["ModelObject"]>(kind, name, at)).body);
    if (isEditedAsText(kind)) return (await file(kind, name, at)).text;
    return asText(kind, (await object(kind, name, at)).body);
  };
  return Promise.all([read(before, revision - 1), read(after, revision)]);
}

function Difference({ entry }: { entry: Entry }): VNode {
  const texts = useLoad(() => textsOf(entry), [], { isFixed: true });
  return <Data of={texts}>{([before, after]) => <Diff before={before} after={after} />}</Data>;
}

function Changed({ entry, isOpen }: { entry: Entry; isOpen: boolean }): VNode {
  const [wasOpened, setOpened] = useState(isOpen);
  return (
    <details open={isOpen} onToggle={() => setOpened(true)}>
      <summary>
        {entry.after ? (entry.before ? "Changed" : "Created") : "Deleted"} {words(entry.kind)} {entry.name}
      </summary>
      {wasOpened && (
        <div class="stack">
          <Difference entry={entry} />
          <a href={objectLink(entry.kind, entry.name)}>Open {entry.name}</a>
        </div>
      )}
    </details>
  );
}

function Revision({
  head,
  entries,
  facts,
  isChosen,
}: {
  head: Entry;
  entries: Entry[];
  facts: Entry[];
  isChosen: boolean;
}): VNode {
  const [scope, setScope] = useState("these");
  const restorable = entries.filter(({ kind }) => isRolledBack(kind));
  // The name of a list asks for its older edition. That is meant only if the revision has nothing else.
  // Later changes of its rows leave its value as it is, and outlast the rollback.
  const isInTheWay = ({ revision, before, after }: Entry): boolean =>
    revision === head.revision || (revision > head.revision && before?.hash !== after?.hash);
  const hasMovedOn = ({ kind, name }: Entry): boolean =>
    kind === "list" && facts.some((fact) => fact.name === name && isInTheWay(fact));
  const spared = restorable.every(hasMovedOn) ? [] : restorable.filter(hasMovedOn);
  const chosen = restorable.filter((entry) => !spared.includes(entry));
  const objects = scope === "all" ? [] : chosen.map(({ kind, name }) => ({ kind, name }));
  const named = objects.flatMap(({ kind, name }) => ["--object", `${kind}/${name}`]);
  const keeps = scope === "these";
  const canUndo = may("releaser") && (scope === "all" || objects.length > 0) && head.revision > 1;
  const canRecall = may("editor") && entries.some(({ kind }) => findKind(kind)?.alters_decisions);
  const undo = canUndo && (
    <Action
      title="Roll back"
      route="/v1/rollback"
      body={{ to_revision: head.revision - 1, objects, keep_protections: keeps }}
      words={["admin", "rollback", "--to", head.revision - 1, ...named, ...(keeps ? ["--keep-protections"] : [])]}
      onDone={(revision) => go(link(["history"], { revision }))}
    >
      <Select
        label={`Restore, as before revision ${head.revision}`}
        value={scope}
        onChange={setScope}
        options={[
          ["these", "the objects shown, also if they have changed since"],
          ["wholly", "the same, even their retention, sensitive marks, monitoring and kill switches"],
          ["all", "everything"],
        ]}
      />
      {scope === "these" &&
        spared.map(({ name }) => (
          <Note key={name} tone="warn">
            The list {name} keeps the changes of its publisher or reviewers.
          </Note>
        ))}
    </Action>
  );
  return (
    <Card
      title={capital(reasonOf(head.why))}
      side={
        <>
          {canRecall && <Recall revision={head.revision} />}
          {undo}
        </>
      }
    >
      <small>
        Revision {head.revision} · {authorOf(head.author)}
        {head.address && ` from ${head.address}`} · <Time at={head.at} />
        {head.restores != null && ` · restores revision ${head.restores}`}
      </small>
      <div>
        {entries.slice(0, 12).map((entry) => (
          <Changed
            key={`${entry.kind}/${entry.name}`}
            entry={entry}
            isOpen={isChosen && entries.length < 4 && entry.kind !== "draft"}
          />
        ))}
        {entries.length > 12 && <small>and {plural(entries.length - 12, "more object")}</small>}
      </div>
    </Card>
  );
}

/** Reads pages until one has a wanted revision, and completes the last revision of the result. */
async function readHistory({ kind, name, cursor, revision }: Record<string, string>): Promise<Api["HistoryPage"]> {
  const read = (cursor?: string | null): Promise<Api["HistoryPage"]> =>
    get("/v1/history", { kind: kind as Kind | undefined, name, cursor, limit: revision ? 1_000 : 200, bodies: false });
  let page = await read(cursor);
  for (
    let pages = 0;
    revision && pages < 20 && page.next && (page.entries.at(-1)?.revision ?? Infinity) >= Number(revision);
    pages++
  ) {
    const older = await read(page.next);
    page = {
      entries: [...page.entries.filter((entry) => entry.revision <= Number(revision)), ...older.entries],
      next: older.next,
    };
  }
  return revision ? { entries: page.entries.filter((entry) => entry.revision === Number(revision)), next: null } : page;
}

export function HistoryPage(): VNode {
  const { query } = route.value;
  const loaded = useLoad(() => readHistory(query), [JSON.stringify(query)]);
  const ofLists = useLoad(() => get("/v1/history", { kind: "list", limit: 1_000, bodies: false }), []);
  const facts = ofLists.value?.entries.filter((entry) => entry.is_fact) ?? [];
  return (
    <>
      <Heading title="History" about={query.revision ? `Revision ${query.revision}` : query.name}>
        {(query.revision || query.name || query.cursor) && (
          <a class="button" href="#/history">
            All changes
          </a>
        )}
        <Select
          label="Kind"
          value={query.kind ?? ""}
          options={[["", "any"], ...kinds.value.map(({ kind, title }): [string, string] => [kind, title])]}
          onChange={(kind) => go(link(["history"], { kind }))}
        />
      </Heading>
      <Data of={loaded}>
        {({ entries, next }) => (
          <>
            {!entries.length && (
              <Card>
                <Empty>No change of an object is here. One of comments alone is under “Comments and layout”.</Empty>
              </Card>
            )}
            {byRevision(query.kind || query.revision ? entries : entries.filter((it) => !isSession(it))).map((it) => (
              <Revision key={it.head.revision} {...it} facts={facts} isChosen={!!query.revision} />
            ))}
            {next && (
              <Note tone="plain">
                The last revision may have more objects. <a href={here({ cursor: next })}>Older changes</a>
              </Note>
            )}
          </>
        )}
      </Data>
    </>
  );
}
