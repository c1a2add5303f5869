// Feature flags: their shares and targeting, the kill switch, and a trial with any context.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Api, type Fields, may, mayDraft, objects, parse, post } from "../api";
import { findEdit, type Original, readOriginal, setEdit, useCheck } from "../draft";
import { NONE, pretty, show } from "../format";
import { useLoad } from "../load";
import type { Flag } from "../objects";
import { link } from "../router";
import { Action } from "../ui/action";
import { Area, Badge, Card, Data, Facts, Fold, Heading, Input, Note, Rows, Select } from "../ui/basics";
import { describeTargeting } from "../wording";
import { Remarks } from "./object";
import { NewObject } from "./rules";

const NEW_FLAG: Flag = { state: "ENABLED", variants: { on: true, off: false }, defaultVariant: "off" };
const State = ({ flag }: { flag: Flag }): VNode =>
  flag.off ? <Badge word="killed" text={`killed: ${flag.off}`} /> : <Badge word={flag.state} />;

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
                ["Default", ({ body }) => body.defaultVariant ?? NONE],
                [
                  "Others get",
                  ({ body }) =>
                    [
                      body.targeting && "by targeting",
                      body.rollout && `${body.rollout.variant} for ${body.rollout.percent}%`,
                    ]
                      .filter(Boolean)
                      .join(", ") || NONE,
                ],
              ]}
            />
          )}
        </Data>
      </Card>
    </>
  );
}

/** An editor of JSON that passes on only what parses. */
function JsonArea({
  label,
  value,
  onChange,
  readOnly,
}: {
  label: string;
  value: unknown;
  onChange: (value: unknown) => void;
  readOnly?: boolean;
}): VNode {
  const [broken, setBroken] = useState<{ text: string; message?: string; value: string }>();
  const current = value === undefined ? "" : pretty(value);
  const own = broken?.value === current ? broken : undefined;
  const type = (text: string): void => {
    try {
      const parsed = text.trim() ? parse(text) : undefined;
      setBroken({ text, value: parsed === undefined ? "" : pretty(parsed) });
      onChange(parsed);
    } catch (error) {
      setBroken({ text, value: current, message: String(error) });
    }
  };
  const text = own?.text ?? current;
  return (
    <>
      <Area
        label={label}
        value={text}
        onChange={type}
        readOnly={readOnly}
        rows={Math.min(16, text.split("\n").length + 1)}
      />
      {own?.message && <Note tone="bad">This text is not in use. {own.message}</Note>}
    </>
  );
}

type Split = [variant: string, weight: number];

/** Returns a targeting rule in which each share of a `fractional` has passed a function. */
function mapShares(rule: unknown, change: (split: Split) => Split): unknown {
  if (Array.isArray(rule)) return rule.map((part) => mapShares(part, change));
  if (!rule || typeof rule !== "object") return rule;
  const isSplit = (part: unknown): part is Split =>
    Array.isArray(part) && typeof part[0] === "string" && typeof part[1] === "number";
  const mapped = ([key, part]: [string, unknown]): [string, unknown] => [
    key,
    key === "fractional" && Array.isArray(part)
      ? part.map((it: unknown) => (isSplit(it) ? change(it) : it))
      : mapShares(part, change),
  ];
  return Object.fromEntries(Object.entries(rule).map(mapped));
}

function Settings({ flag, onEdit }: { flag: Flag; onEdit?: (flag: Flag) => void }): VNode {
  const set = (part: Partial<Flag>): void => onEdit?.({ ...flag, ...part });
  const variants = Object.keys(flag.variants ?? {});
  const splits: Split[] = [];
  mapShares(flag.targeting, (split) => (splits.push(split), split));
  const weigh = (edited: Split, weight: string): void =>
    set({ targeting: mapShares(flag.targeting, (split) => (split === edited ? [split[0], Number(weight)] : split)) });
  return (
    <Card title="Who gets what">
      <div class="row fields">
        <Select
          label="State"
          disabled={!onEdit}
          value={flag.state}
          options={["ENABLED", "DISABLED"]}
          onChange={(state) => set({ state })}
        />
        <Select
          label="Default"
          disabled={!onEdit}
          value={flag.defaultVariant ?? ""}
          options={variants}
          onChange={(defaultVariant) => set({ defaultVariant })}
        />
        <Select
          label="A share gets"
          disabled={!onEdit}
          value={flag.rollout?.variant ?? ""}
          options={[["", "nothing else"], ...variants]}
          onChange={(variant) => set({ rollout: variant ? { percent: 1, ...flag.rollout, variant } : undefined })}
        />
        {flag.rollout && onEdit && (
          <Input
            label="Percent"
            type="number"
            value={String(flag.rollout.percent)}
            onChange={(text) => text && flag.rollout && set({ rollout: { ...flag.rollout, percent: Number(text) } })}
          />
        )}
        {flag.rollout && !onEdit && `${flag.rollout.percent}%`}
        {onEdit &&
          splits.map((split, at) => (
            <Input
              key={at}
              label={`Weight of ${split[0]}`}
              type="number"
              value={String(split[1])}
              onChange={(weight) => weigh(split, weight)}
            />
          ))}
      </div>
      {flag.targeting != null && <p>Targeting: {describeTargeting(flag.targeting)}.</p>}
      <Fold title="Targeting and variants as JSON">
        {" "}
        <JsonArea
          label="Targeting, in JsonLogic"
          readOnly={!onEdit}
          value={flag.targeting}
          onChange={(targeting) => set({ targeting })}
        />
        <JsonArea
          label="Variants"
          readOnly={!onEdit}
          value={flag.variants}
          onChange={(variants) => set({ variants: variants as Fields })}
        />
      </Fold>
    </Card>
  );
}

function Editing({ original }: { original: Original }): VNode {
  const { kind, name } = original;
  const edit = findEdit(kind, name);
  const flag = (edit?.after ?? (original.revision ? original.before : NEW_FLAG)) as Flag;
  const checked = useCheck(original);
  const [context, setContext] = useState<unknown>({ targetingKey: "user-1" });
  const changes: Api["ObjectChange"][] =
    edit || !original.revision ? [{ kind, name, op: "put", body: { ...flag } }] : [];
  type Evaluated = Partial<Api["FlagEvaluation"] & Api["EvaluationFailure"]>;
  const trial = useLoad<Evaluated>(
    () => post("/v1/trials/flag", { flag: name, context: context as Fields, changes }),
    [context, edit],
    {
      delayMs: 200,
      keeps: true,
    },
  );
  return (
    <div class="aside">
      <Settings flag={flag} onEdit={mayDraft() ? (after) => setEdit(edit ?? original, { ...after }) : undefined} />
      <div class="stack">
        <Card title={edit ? "Try your edit" : "Try a context"}>
          <JsonArea label="Context" value={context} onChange={setContext} />
          <Data of={trial}>
            {(found) => (
              <Facts
                items={[
                  ["variant", found.variant],
                  ["value", found.value === undefined ? null : show(found.value)],
                  ["reason", found.reason],
                  ["error", found.errorDetails],
                ]}
              />
            )}
          </Data>
        </Card>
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
  const served = loaded.value?.revision ? (loaded.value.before as unknown as Flag) : undefined;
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
        {served && loaded.value && may("editor") && <Kill original={loaded.value} />}
        {findEdit("flag", name) && (
          <a class="button primary" href="#/change">
            Review the change
          </a>
        )}
      </Heading>
      <Data of={loaded}>{(original) => <Editing original={original} />}</Data>
    </>
  );
}
