// Saved drafts: named change sets in the cluster, which other people can read and approve.
import { type Api, type Fields, get, type Kind, may, noteWritten, object, post, session, unlessMissing } from "./api";
import { asText, check, type Content, type Edit, readOriginal, setDraft } from "./draft";
import { isEditedAsValue } from "./kinds";
import { merge } from "./merge";
import { go, link } from "./router";

type Change = Api["ObjectChange"];
/** The schema marks every field as optional, but the node sends them all. */
export type Saved = Api["DraftView"] & { draft: Required<Api["ChangeDraft"]> };

export const NAME_PATTERN = "[a-z0-9][a-z0-9._\\-]{0,63}";

export function newName(changes: { name: string }[]): string {
  const start =
    changes[0]?.name
      .replace(/-\d{10}$/, "")
      .toLowerCase()
      .match(/[a-z0-9][\w.-]{0,39}/g)
      ?.at(-1) ?? "change";
  return `${start}-${new Date().toISOString().slice(5, 19).replace(/\D/g, "")}`;
}

export const toChange = (kind: Kind, name: string, expected_revision: number, body: unknown): Change =>
  body == null
    ? { kind, name, expected_revision, op: "delete" }
    : { kind, name, expected_revision, op: "put", body: body as Fields };

/** Returns the changes that have the effect of a dry run. */
export const changesOf = (differences: Api["ObjectDifference"][]): Change[] =>
  differences.map(({ kind, name, before, after }) => toChange(kind, name, before?.revision ?? 0, after?.body));

/** Takes the response to a change of a draft, so that later calls see that change. */
export function noteSaved(saved: Api["DraftView"]): Saved {
  noteWritten(saved.revision);
  return saved as Saved;
}

/** Saves a draft, unless it now has other content than `base`. A new draft has the base "". */
export function storeDraft(
  name: string,
  why: string,
  changes: Change[],
  base?: string,
  accept?: string[],
): Promise<Saved> {
  return post("/v1/drafts/{key}", { why, accept, changes, base }, { key: name }).then(noteSaved);
}

/** Saves a draft, and shows its page. It replaces only the draft from which the edit came. */
export async function saveDraft(
  name: string,
  why: string,
  changes: Change[],
  { origin, accept }: { origin?: Edit["origin"]; accept?: string[] } = {},
): Promise<void> {
  await storeDraft(name, why, changes, origin?.name === name ? origin.content : "", accept);
  go(link(["drafts", name]));
}

/** Returns the objects of a draft as the editors take them, or `null` if one has no such form. */
export function editable({
  draft: { changes },
}: Saved): { kind: Kind; name: string; base: number; after: Content }[] | null {
  const hasText = (id: string): boolean => changes.some(({ kind, name }) => kind === "source" && name === id);
  if (
    !changes.every(
      ({ kind, name, body, patch }) =>
        !patch && body != null && (kind === "source" || isEditedAsValue(kind) || hasText(`${kind}/${name}`)),
    )
  )
    return null;
  return changes
    .filter(({ kind, name }) => !hasText(`${kind}/${name}`))
    .map(({ kind, name, expected_revision, body }) => {
      if (kind !== "source") return { kind, name, base: expected_revision, after: body as Fields };
      const [ownKind, ownName] = name.split("/") as [Kind, string];
      const value = changes.find((it) => it.kind === ownKind && it.name === ownName);
      return {
        kind: ownKind,
        name: ownName,
        base: Math.max(expected_revision, value?.expected_revision ?? 0),
        after: asText(kind, body),
      };
    });
}

/** Returns a draft as edits of the objects as they were when it was saved. */
function toEdits(saved: Saved): Promise<Edit[]> {
  const origin = { name: saved.name, why: saved.draft.why, content: saved.draft.content };
  const isOld = saved.conflicts.length > 0 || saved.state === "published";
  const edits = (editable(saved) ?? []).map(async ({ kind, name, base, after }): Promise<Edit> => {
    const absent = { kind, name, revision: 0, before: typeof after === "string" ? "" : {} };
    const original = isOld && !base ? absent : await readOriginal(kind, name, isOld ? base : undefined);
    return { ...original, after, origin };
  });
  return Promise.all(edits);
}

export async function editInBrowser(saved: Saved): Promise<void> {
  setDraft(await toEdits(saved));
  go(link(["change"]));
}

function mergeOrFail<T>(name: string, before: T, mine: T, theirs: T): T {
  const merged = merge(before, mine, theirs);
  if (merged === undefined)
    throw new Error(
      `The draft and a newer change alter the same place of ${name}. Make your change again on the newer version.`,
    );
  return merged;
}

/** Returns the changes of an outdated draft, together with what others have changed since. */
export async function mergeNewer(saved: Saved): Promise<Change[]> {
  const ofValue = async ({ kind, name, body, patch, expected_revision }: Api["DraftedChange"]): Promise<Change> => {
    if (patch) return { kind, name, op: "patch", body: body as Fields };
    const before = expected_revision ? await object(kind, name, expected_revision) : null;
    const theirs = await object(kind, name).catch(unlessMissing);
    return toChange(
      kind,
      name,
      theirs?.revision ?? 0,
      mergeOrFail(name, before?.body ?? null, body ?? null, theirs?.body ?? null),
    );
  };
  if (!editable(saved)) return Promise.all(saved.draft.changes.map(ofValue));
  const ofEdit = async ({ kind, name, before, after }: Edit): Promise<Edit> => {
    const theirs = await readOriginal(kind, name);
    return { ...theirs, after: mergeOrFail(name, before, after, theirs.before) };
  };
  const { faults, changes } = await check(await Promise.all((await toEdits(saved)).map(ofEdit)));
  if (faults[0]) throw new Error(`Both changes together have a fault: ${faults[0].message}`);
  return changes;
}

/** Returns the drafts of others that the person can approve. */
export async function awaitingMe(): Promise<Saved[]> {
  if (!may("editor")) return [];
  const me = session.peek()?.name.toLowerCase();
  const waits = ({ state, needs, draft }: Saved): boolean =>
    (state === "waiting" || (state === "ready" && !draft.approvals.length)) &&
    may(needs ?? "editor") &&
    !draft.authors.some((it) => it.toLowerCase() === me);
  return ((await get("/v1/drafts")).drafts as Saved[]).filter(waits);
}
