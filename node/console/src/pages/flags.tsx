// Feature flags and segments: their lists, the page of a flag, and the kill switch.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Api, type Fields, may, mayDraft, objects } from "../api";
import { draft, findEdit, type Original, readOriginal, setEdit, useCheck } from "../draft";
import { NONE, plural } from "../format";
import { useLoad } from "../load";
import type { Flag } from "../objects";
import { link } from "../router";
import { NAME_PATTERN } from "../saved-drafts";
import { fieldsOf, readConditions, readTargeting, writeConditions } from "../targeting";
import { Action, Form, Opens } from "../ui/action";
import { Badge, Card, Data, Empty, Heading, Input, Rows, Select } from "../ui/basics";
import { describeTargeting } from "../wording";
import { StartFlagTest } from "./flag-experiment";
import { Conditions, Group, NEW_CONDITION } from "./flag-rules";
import { FlagSteps } from "./flag-steps";
import { FlagTrial } from "./flag-trial";
import "./flags.css";
import { Remarks } from "./object";
import { NewObject } from "./rules";

const NEW_FLAG: Flag = { state: "ENABLED", variants: { on: true, off: false }, defaultVariant: "off" };
const State = ({ flag }: { flag: Flag }): VNode =>
  flag.off ? <Badge word="killed" text={`killed: ${flag.off}`} /> : <Badge word={flag.state} />;

const ReviewLink = (): VNode => (
  <a class="button primary" href="#/change">
    Review the change
  </a>
);

/** Returns the steps that come before a flag's default, in their order. */
function summarise(flag: Flag): string {
  const { rules, otherwise } = readTargeting(flag.targeting);
  const steps = [
    flag.regions?.length && `only in ${flag.regions.join(", ")}`,
    flag.prerequisites?.length && `needs ${flag.prerequisites.map((needed) => needed.flag).join(", ")}`,
    Object.values(flag.segments ?? {}).flat().length && "limited by segments",
    flag.schedule?.length && "on a schedule",
    rules.length && plural(rules.length, "rule"),
    otherwise !== null && `everybody else: ${describeTargeting(otherwise)}`,
    flag.experiment && "A/B test",
    flag.rollout && `${flag.rollout.variant} for ${flag.rollout.percent}%`,
  ];
  return steps.filter(Boolean).join("; ") || NONE;
}

/** Loads the segments, with those that exist only in the person's edits. */
function useSegments(): Original[] {
  const stored = useLoad(() => objects<Fields>("segment"), []).value ?? [];
  const originals = stored.map(({ name, revision, body }): Original => ({
    kind: "segment",
    name,
    revision,
    before: body,
  }));
  const isNew = (edit: Original): boolean => edit.kind === "segment" && !stored.some(({ name }) => name === edit.name);
  return [...originals, ...draft.value.filter(isNew)];
}

/** Loads the flags, with those that exist only in the person's edits. */
function useFlags(): { name: string; body: Flag }[] {
  const stored = useLoad(() => objects<Flag>("flag"), []).value ?? [];
  const added = draft.value.filter((edit) => edit.kind === "flag" && !edit.revision && edit.after);
  return [...stored, ...added.map(({ name, after }) => ({ name, body: after as unknown as Flag }))];
}

function NewSegment({ taken }: { taken: string[] }): VNode {
  const [name, setName] = useState("");
  const add = (): void => {
    if (taken.includes(name)) throw new Error(`The segment ${name} exists. Choose another name.`);
    setEdit({ kind: "segment", name, revision: 0, before: {} }, NEW_CONDITION as Fields);
  };
  return (
    <Opens title="New segment">
      {(close) => (
        <Form verb="Add to my edits" close={close} onSubmit={add}>
          <Input label="Name" value={name} onChange={setName} required autofocus pattern={NAME_PATTERN} />
        </Form>
      )}
    </Opens>
  );
}

function Segments(): VNode {
  const segments = useSegments();
  const names = segments.map((segment) => segment.name);
  const isEdited = draft.value.some((edit) => edit.kind === "segment");
  return (
    <Card
      title="Segments"
      side={
        <>
          {mayDraft() && <NewSegment taken={names} />}
          {isEdited && <ReviewLink />}
        </>
      }
    >
      {!segments.length && <Empty>A segment is a group of users, such as your staff, that any flag can name.</Empty>}
      {segments.map((original) => {
        const edit = findEdit("segment", original.name);
        return (
          <Group key={original.name} title={original.name}>
            <Conditions
              value={readConditions(edit?.after ?? original.before)}
              onChange={(conditions) => setEdit(edit ?? original, writeConditions(conditions) as Fields)}
            />
          </Group>
        );
      })}
    </Card>
  );
}

export function FlagsPage(): VNode {
  const all = useLoad(() => objects<Flag>("flag"), []);
  return (
    <>
      <Heading title="Flags">
        {mayDraft() && <NewObject kind="flag" address={(name) => link(["flags", name])} />}
      </Heading>
      <Card>
        <Data of={all}>
          {(rows) => (
            <Rows
              name="Flags"
              rows={rows}
              empty="No flag yet."
              columns={[
                [
                  "Flag",
                  ({ name, body }) => (
                    <>
                      <a href={link(["flags", name])}>{name}</a>
                      <br />
                      <small>{body.metadata?.description}</small>
                    </>
                  ),
                ],
                ["State", ({ body }) => <State flag={body} />],
                ["Steps", ({ body }) => summarise(body)],
                ["Default", ({ body }) => body.defaultVariant ?? NONE],
              ]}
            />
          )}
        </Data>
      </Card>
      <Segments />
    </>
  );
}

function Editing({ original }: { original: Original }): VNode {
  const { kind, name } = original;
  const edit = findEdit(kind, name);
  const flag = (edit?.after ?? (original.revision ? original.before : NEW_FLAG)) as Flag;
  const others = useFlags().filter((other) => other.name !== name);
  const segments = useSegments().map((segment) => segment.name);

  const checked = useCheck(original);
  const isShareHidden = checked.value?.findings.some(
    ({ code, object }) => code === "share_unreachable" && object?.name === name,
  );

  // Edits of segments and of prerequisites change the result too.
  const changes = draft.value
    .filter((other) => other.kind === "flag" || other.kind === "segment")
    .map((other): Api["ObjectChange"] => ({
      kind: other.kind,
      name: other.name,
      op: "put",
      body: other.after as Fields,
    }));
  if (!edit && !original.revision) changes.push({ kind, name, op: "put", body: { ...flag } });

  return (
    <div class="aside">
      <FlagSteps
        value={flag}
        onChange={(after) => setEdit(edit ?? original, { ...after })}
        others={others}
        segments={segments}
        isShareHidden={!!isShareHidden}
      />
      <div class="stack flag-results">
        <FlagTrial flag={name} changes={changes} fields={[...new Set(fieldsOf([flag.targeting, flag.schedule]))]} />
        <Remarks checked={checked} of={[original]} />
      </div>
    </div>
  );
}

function Kill({ original: { kind, name, revision, before } }: { original: Original }): VNode {
  const flag = before as unknown as Flag;
  const variants = Object.keys(flag.variants);
  const [variant, setVariant] = useState(
    variants.find((it) => it === flag.killVariant) ??
      variants.find((it) => flag.variants[it] === false) ??
      flag.defaultVariant ??
      variants[0] ??
      "",
  );
  const body: { changes: Api["ObjectChange"][] } = {
    changes: [
      { kind, name, op: "put", expected_revision: revision, body: { ...flag, off: flag.off ? undefined : variant } },
    ],
  };
  if (flag.off)
    return (
      <Action title="Lift the kill" route="/v1/changes" body={body} words={["admin", "flag", "kill", name, "--undo"]} />
    );
  return (
    <Action
      title="Kill"
      look="danger"
      route="/v1/changes"
      body={body}
      words={["admin", "flag", "kill", name, "--variant", variant]}
    >
      <Select label="Everybody gets, at once" value={variant} onChange={setVariant} options={variants} />
    </Action>
  );
}

export function FlagPage({ name }: { name: string }): VNode {
  const loaded = useLoad(() => readOriginal("flag", name), [name]);
  const original = loaded.value;
  const served = original?.revision ? (original.before as unknown as Flag) : undefined;
  const isEdited = !!findEdit("flag", name);
  const isTestable = served && !isEdited && !served.experiment && Object.keys(served.variants).length > 1;
  return (
    <>
      <Heading
        title={name}
        about={
          served ? (
            <>
              <State flag={served} /> {served.metadata?.description}
            </>
          ) : (
            "Flag"
          )
        }
      >
        {served && original && may("editor") && <Kill original={original} />}
        {isTestable && original && may("editor") && <StartFlagTest original={original} />}
        {original && !served && !isEdited && mayDraft() && (
          <button class="primary" onClick={() => setEdit(original, { ...NEW_FLAG })}>
            Add to my edits
          </button>
        )}
        {isEdited && <ReviewLink />}
      </Heading>
      <Data of={loaded}>{(original) => <Editing original={original} />}</Data>
    </>
  );
}
