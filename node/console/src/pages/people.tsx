// An operator's page of sessions, groups and keys. All three are objects of the kind `key`.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { may, objects, ROLES, session, type Stored } from "../api";
import { groupBy } from "../format";
import { useLoad } from "../load";
import { isSession, type Key } from "../objects";
import { NAME_PATTERN, toChange } from "../saved-drafts";
import { Action, ChangeForm, Opens } from "../ui/action";
import { Card, type Child, Data, Empty, Heading, Input, Note, Rows, Select, Time } from "../ui/basics";
import { capital } from "../wording";

/** A group of the settings has no object, and so the revision 0. */
type Held = Pick<Stored<Key>, "name" | "revision" | "body">;
const SCOPES = {
  sensitive: "sees sensitive fields",
  drafts: "writes drafts",
  cases: "reviews cases",
  labels: "reports labels",
  backups: "makes backups",
} as const;
const scopes = Object.keys(SCOPES) as (keyof typeof SCOPES)[];
const CLOSED = "decider";

const toHex = (bytes: Uint8Array): string => [...bytes].map((byte) => byte.toString(16).padStart(2, "0")).join("");
const random = (bytes: number): string => toHex(crypto.getRandomValues(new Uint8Array(bytes)));
const nameOfGroup = (): string => `group.${random(6)}`;

async function newSecret(): Promise<{ secret: string; hash: string }> {
  if (!isSecureContext) throw new Error("A browser makes keys only over HTTPS. Use HTTPS, or verdict admin keys api.");
  const secret = random(24);
  return {
    secret,
    hash: toHex(new Uint8Array(await crypto.subtle.digest("SHA-256", new TextEncoder().encode(secret)))),
  };
}

/** Returns whether a key has a right in fact. Some roles include it, and others cannot have it. */
function has(key: Key, scope: keyof typeof SCOPES): boolean {
  if (scope === "labels") return !!key.hash && (key.labels ?? key.role === "operator");
  if (scope === "backups") return !!key.backups || key.role === "operator";
  const isEditor = ["editor", "releaser"].includes(key.role);
  if (key.role === "operator" || key.role === CLOSED) return key.role === "operator";
  if (scope === "cases") return key.role === "reviewer" || (isEditor && !!key.cases);
  return !!key[scope] || (scope === "drafts" && isEditor);
}

function describeRights(key: Key): string {
  if (key.group && key.role === CLOSED) return "no access";
  return [
    key.role,
    ...scopes.filter((it) => has(key, it)).map((it) => SCOPES[it]),
    ...(key.flows ? [`only in ${key.flows.join(" and ")}`] : []),
  ].join(", ");
}

function RightsForm({
  held: given,
  close,
  onDone,
  children,
}: {
  held: Held;
  close: () => void;
  onDone?: () => void;
  children?: Child;
}): VNode {
  // The revision stays that of the opening, so that another operator's change is a conflict.
  const [held] = useState(given);
  const [name, setName] = useState(held.name);
  const [key, setKey] = useState(held.body);
  const [limit, setLimit] = useState(key.flows?.join(", ") ?? "");
  const all = useLoad(() => objects<Key>("key"), [], { isFixed: true }).value;
  const isGroup = key.group !== undefined;
  const body = { ...key, flows: limit.match(/[^\s,]+/g) ?? (held.body.flows?.length === 0 ? [] : undefined) };
  return (
    <ChangeForm
      verb="Save"
      route="/v1/changes"
      body={{ changes: [toChange("key", name, held.revision, body)] }}
      isShown
      close={close}
      onDone={onDone}
    >
      {isGroup ? (
        <Input
          label="Group, as the provider names it"
          value={key.group ?? ""}
          onChange={(group) => setKey({ ...key, group })}
          required
        />
      ) : (
        !held.revision && <Input label="Name" value={name} onChange={setName} required pattern={NAME_PATTERN} />
      )}
      {!held.revision && all?.some((it) => it.name === name) && (
        <Note tone="bad">A key has this name already. Choose another one.</Note>
      )}
      <Select
        label="Role"
        value={key.role}
        onChange={(role) => setKey({ ...key, role })}
        options={ROLES.map((role) => [role, isGroup && role === CLOSED ? "no access" : role])}
      />
      {scopes
        .filter((it) => !isGroup || !["labels", "backups"].includes(it))
        .map((scope) => (
          <label key={scope} class="row">
            <input
              type="checkbox"
              checked={has(key, scope)}
              disabled={has({ ...key, [scope]: true }, scope) === has({ ...key, [scope]: false }, scope)}
              onChange={(event) => setKey({ ...key, [scope]: event.currentTarget.checked })}
            />
            {capital(SCOPES[scope])}
          </label>
        ))}
      <Input label="Flows, or empty for all" value={limit} onChange={setLimit} />
      {key.hash && (
        <div class="row fields">
          <Input
            label="Person, if it is one's own"
            value={key.person ?? ""}
            onChange={(person) => setKey({ ...key, person: person || undefined })}
          />
          <Input
            label="Last day, in UTC"
            type="date"
            value={key.expires?.slice(0, 10) ?? ""}
            onChange={(day) => setKey({ ...key, expires: day ? `${day}T23:59:59Z` : undefined })}
          />
        </div>
      )}
      {isGroup && <p>This counts from each person's next sign-on. To apply it at once, also end their sessions.</p>}
      {children}
    </ChangeForm>
  );
}

function NewKey({ close, onDone }: { close: () => void; onDone: (secret: string) => void }): VNode {
  const made = useLoad(newSecret, [], { isFixed: true });
  return (
    <Data of={made}>
      {({ secret, hash }) => (
        <RightsForm
          held={{ name: `key-${hash.slice(0, 4)}`, revision: 0, body: { role: "decider", labels: false, hash } }}
          close={close}
          onDone={() => onDone(secret)}
        >
          <p>Copy the key now. Verdict stores only its hash.</p>
          <pre>{secret}</pre>
        </RightsForm>
      )}
    </Data>
  );
}

const Edit = ({ held, title = "Edit" }: { held: Held; title?: string }): VNode => (
  <Opens title={title}>{(close) => <RightsForm held={held} close={close} />}</Opens>
);

const Remove = ({ title, all, effect }: { title: string; all: Held[]; effect: string }): VNode => (
  <Action
    title={title}
    look="danger"
    route="/v1/changes"
    body={{ changes: all.map((it) => toChange("key", it.name, it.revision, null)) }}
    isShown
  >
    <p>{effect}</p>
  </Action>
);

function Lists({ all }: { all: Stored<Key>[] }): VNode {
  const [secret, setSecret] = useState("");
  const open = all.filter((it) => isSession(it) && Date.parse(it.body.expires ?? "") > Date.now());
  const people = groupBy(
    open.sort((left, right) => right.revision - left.revision),
    (it) => it.body.person ?? "",
  ).sort();
  const stored = all.filter((it) => it.body.group);
  const ofSettings = (session.value?.groups ?? []).filter(
    ({ group }) => !stored.some((it) => it.body.group?.toLowerCase() === group.toLowerCase()),
  );
  const groups: Held[] = [...stored, ...ofSettings.map((body) => ({ name: nameOfGroup(), revision: 0, body }))];
  const end = (key?: Key): Child => (key?.expires ? <Time at={key.expires} /> : "never");
  return (
    <>
      {secret && (
        <Note tone="good">
          The new key works now. This is the last time that it is shown: <code>{secret}</code>
        </Note>
      )}
      <Card title="Signed on">
        <Rows
          name="Sessions"
          rows={people}
          keyOf={([person]) => person}
          empty="Nobody is signed on."
          columns={[
            ["Person", ([person]) => person],
            ["Rights", ([, own]) => [...new Set(own.map((it) => describeRights(it.body)))].join("; ")],
            ["Ends", ([, own]) => end(own[0]?.body)],
            [
              "Action",
              ([person, own]) => (
                <Remove
                  title="End sessions"
                  all={own}
                  effect={`This signs ${person} out on every node. They can sign on again while they are in a group.`}
                />
              ),
            ],
          ]}
        />
      </Card>
      <Card
        title="Groups"
        side={
          session.value?.groups && (
            <Edit
              title="New group"
              held={{ name: nameOfGroup(), revision: 0, body: { group: "new-group", role: "viewer" } }}
            />
          )
        }
      >
        <Rows
          name="Groups"
          rows={groups}
          empty="The settings name no identity provider."
          columns={[
            ["Group", (it) => it.body.group],
            ["Rights", (it) => describeRights(it.body)],
            ["From", (it) => (it.revision ? "this page" : "the settings")],
            [
              "Action",
              (it) => (
                <div class="row">
                  <Edit held={it} />
                  {it.revision > 0 && (
                    <Remove
                      title="Remove"
                      all={[it]}
                      effect={`The group ${it.body.group} then has the rights that the settings give it, if any.`}
                    />
                  )}
                </div>
              ),
            ],
          ]}
        />
      </Card>
      <Card title="Keys" side={<Opens title="New key">{(close) => <NewKey close={close} onDone={setSecret} />}</Opens>}>
        <Rows
          name="Keys"
          rows={all.filter((it) => !isSession(it) && !it.body.group)}
          keyOf={(it) => it.name}
          columns={[
            [
              "Key",
              (it) => (
                <>
                  {it.name} <small>{it.body.person}</small>
                </>
              ),
            ],
            ["Rights", (it) => describeRights(it.body)],
            ["Ends", (it) => end(it.body)],
            [
              "Action",
              (it) => (
                <div class="row">
                  <Edit held={it} />
                  <Remove title="Revoke" all={[it]} effect={`Every node refuses the key ${it.name} at once.`} />
                </div>
              ),
            ],
          ]}
        />
        <small>The keys in the settings of a node are not listed.</small>
      </Card>
    </>
  );
}

export function PeoplePage(): VNode {
  const loaded = useLoad(async () => (may("operator") ? objects<Key>("key") : []), []);
  return (
    <>
      <Heading title="People and keys" />
      {may("operator") ? (
        <Data of={loaded}>{(all) => <Lists all={all} />}</Data>
      ) : (
        <Empty>This page needs the role operator.</Empty>
      )}
    </>
  );
}
