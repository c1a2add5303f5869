// "Who gets what": every step of a flag, in the order in which a node evaluates them.
import type { VNode } from "preact";
import { mayDraft, type Stored } from "../api";
import { show } from "../format";
import type { Flag, Prerequisite, ScheduleWindow, SegmentRule } from "../objects";
import { link } from "../router";
import { Card, type Child, Fold, Input, Note, Select } from "../ui/basics";
import {
  Controls,
  EditButton,
  type Editor,
  Group,
  including,
  JsonArea,
  type Names,
  NumberInput,
  TargetingRules,
  ValuesInput,
} from "./flag-rules";

const SEGMENT_GROUPS: [keyof SegmentRule, string][] = [
  ["any", "must be in one of these"],
  ["all", "must be in it"],
  ["none", "must not be in it"],
];
const DAY_MS = 86_400_000;

const unlessEmpty = <T,>(items: T[]): T[] | undefined => (items.length ? items : undefined);

const Step = ({ title, about, children }: { title: string; about: string; children: Child }): VNode => (
  <li>
    <h3>
      {title} <small>{about}</small>
    </h3>
    {children}
  </li>
);

function Prerequisites({
  value,
  onChange,
  others,
}: Editor<Prerequisite[]> & { others: Pick<Stored<Flag>, "name" | "body">[] }): VNode {
  const names = others.map((other) => other.name);
  const variantsOf = (flag: string): string[] =>
    Object.keys(others.find((other) => other.name === flag)?.body.variants ?? {});
  const require = (flag: string): Prerequisite => ({ flag, variant: variantsOf(flag)[0] });
  const [first] = names;
  return (
    <>
      {value.map((needed, at) => (
        <Controls key={at}>
          <Select
            label="Required flag"
            value={needed.flag}
            options={including(names, needed.flag)}
            onChange={(flag) => onChange(value.with(at, require(flag)))}
          />
          <Select
            label="Must give"
            value={needed.variant ?? ""}
            options={[
              ...(needed.variant ? [] : [["", `the value ${show(needed.value)}`] as [string, string]]),
              ...variantsOf(needed.flag),
            ]}
            onChange={(variant) => onChange(value.with(at, { flag: needed.flag, variant }))}
          />
          <EditButton title="Remove" onClick={() => onChange(value.toSpliced(at, 1))} />
        </Controls>
      ))}
      <Controls>
        {!value.length && "None."}
        {first && <EditButton title="Add a prerequisite" onClick={() => onChange([...value, require(first)])} />}
      </Controls>
    </>
  );
}

function Segments({ value, onChange, names }: Editor<Flag["segments"]> & { names: string[] }): VNode {
  const rule: SegmentRule = Array.isArray(value) ? { any: value } : (value ?? {});
  const used = SEGMENT_GROUPS.flatMap(([group]) => (rule[group] ?? []).map((name) => ({ group, name })));
  const set = (edited: typeof used): void => {
    const next: SegmentRule = {};
    for (const { group, name } of edited) next[group] = [...(next[group] ?? []), name];
    onChange(edited.length ? next : undefined);
  };

  const unused = names.find((name) => !used.some((entry) => entry.name === name));
  return (
    <>
      {used.map(({ group, name }, at) => (
        <Controls key={at}>
          <Select
            label="Segment"
            value={name}
            options={including(names, name)}
            onChange={(next) => set(used.with(at, { group, name: next }))}
          />
          <Select
            label="The user"
            value={group}
            options={SEGMENT_GROUPS}
            onChange={(next) => set(used.with(at, { group: next as keyof SegmentRule, name }))}
          />
          <EditButton title="Remove" onClick={() => set(used.toSpliced(at, 1))} />
        </Controls>
      ))}
      <Controls>
        {!used.length && "No limit."}
        {unused && (
          <EditButton title="Limit to a segment" onClick={() => set([...used, { group: "any", name: unused }])} />
        )}
      </Controls>
    </>
  );
}

function TimeInput({ label, value, onChange }: Editor<string | undefined> & { label: string }): VNode {
  const time = new Date(value ?? NaN).toJSON() as string | null;
  return (
    <Input
      label={`${label} (UTC)`}
      type="datetime-local"
      value={time?.slice(0, 16) ?? ""}
      onChange={(text) => onChange(text ? `${text}:00Z` : undefined)}
    />
  );
}

function Schedule({ value, onChange, ...names }: Editor<ScheduleWindow[]> & Names): VNode {
  const add = (): void => {
    const tomorrow = new Date(Date.now() + DAY_MS).toISOString().slice(0, 10);
    onChange([...value, { from: tomorrow, variant: names.variants[0] }]);
  };
  return (
    <>
      {value.map((period, at) => {
        const set = (part: ScheduleWindow): void => onChange(value.with(at, { ...period, ...part }));
        const setVariant = (variant: string): void =>
          set(variant ? { variant, targeting: undefined } : { variant: undefined, targeting: {} });
        return (
          <Group key={at} title={`Period ${at + 1}`}>
            <Controls>
              <TimeInput label="From" value={period.from} onChange={(from) => set({ from })} />
              <TimeInput label="Until" value={period.until} onChange={(until) => set({ until })} />
              <Select
                label="Everybody gets"
                value={period.variant ?? ""}
                options={[...names.variants, ["", "other rules"]]}
                onChange={setVariant}
              />
              <EditButton title="Remove" onClick={() => onChange(value.toSpliced(at, 1))} />
            </Controls>
            {!period.variant && (
              <TargetingRules {...names} value={period.targeting} onChange={(to) => set({ targeting: to ?? {} })} />
            )}
          </Group>
        );
      })}
      <Controls>
        {!value.length && "None."}
        <EditButton title="Add a period" onClick={add} />
      </Controls>
    </>
  );
}

function Share({ value, onChange, variants }: Editor<Flag["rollout"]> & { variants: string[] }): VNode {
  return (
    <Controls>
      <Select
        label="A share gets"
        value={value?.variant ?? ""}
        options={[["", "nothing else"], ...variants]}
        onChange={(variant) => onChange(variant ? { percent: 1, ...value, variant } : undefined)}
      />
      {value && (
        <NumberInput label="Percent" value={value.percent} onChange={(percent) => onChange({ ...value, percent })} />
      )}
      {value?.by && `Chosen by ${value.by}. `}
      {!!value?.regions?.length && `Only in ${value.regions.join(", ")}.`}
    </Controls>
  );
}

interface StepsProps extends Editor<Flag> {
  others: Pick<Stored<Flag>, "name" | "body">[];
  segments: string[];
  /** Whether the node's check found that the share reaches nobody. */
  isShareHidden: boolean;
}

export function FlagSteps({ value: flag, onChange, others, segments, isShareHidden }: StepsProps): VNode {
  const set = (part: Partial<Flag>): void => onChange({ ...flag, ...part });
  const variants = Object.keys(flag.variants ?? {});
  const experiment = typeof flag.experiment === "string" ? flag.experiment : flag.experiment?.key;
  return (
    <Card title="Who gets what" side={<small>The first step that gives a variant decides.</small>}>
      <ol class="flag-steps">
        <Step title="State" about="A disabled flag has no value, so applications use their own.">
          <Controls>
            <Select
              label="State"
              value={flag.state}
              options={["ENABLED", "DISABLED"]}
              onChange={(state) => set({ state })}
            />
          </Controls>
          {flag.state === "DISABLED" ? (
            <Note tone="warn">
              A disabled flag has no value, and a kill has no effect. Applications use their fallback, and rules behind
              the flag are off.
            </Note>
          ) : (
            flag.off && <Note tone="warn">The flag is killed: everybody gets {flag.off}, and no later step runs.</Note>
          )}
        </Step>
        <Step title="Regions" about="Nodes elsewhere give the default. Empty means everywhere.">
          <Controls>
            <ValuesInput
              label="Only in"
              isList
              value={flag.regions ?? []}
              onChange={(regions) => set({ regions: unlessEmpty(regions.map(String)) })}
            />
          </Controls>
        </Step>
        <Step title="Prerequisites" about="Users who miss one get the default.">
          <Prerequisites
            value={flag.prerequisites ?? []}
            others={others}
            onChange={(needed) => set({ prerequisites: unlessEmpty(needed) })}
          />
        </Step>
        <Step title="Segments" about="Users outside them get the default.">
          <Segments value={flag.segments} names={segments} onChange={(rule) => set({ segments: rule })} />
        </Step>
        <Step title="Schedule" about="The first period that includes the present replaces the rules.">
          <Schedule
            value={flag.schedule ?? []}
            variants={variants}
            segments={segments}
            onChange={(periods) => set({ schedule: unlessEmpty(periods) })}
          />
        </Step>
        <Step title="Targeting rules" about="The first rule that matches applies.">
          <TargetingRules
            value={flag.targeting}
            variants={variants}
            segments={segments}
            onChange={(targeting) => set({ targeting })}
          />
        </Step>
        <Step title="A/B test" about="While it runs, its users get the variant of their arm.">
          <Controls>
            {experiment ? <a href={link(["experiments", experiment])}>{experiment}</a> : "None."}
            {experiment && <EditButton title="Remove" onClick={() => set({ experiment: undefined })} />}
          </Controls>
        </Step>
        <Step title="Share" about="A higher percentage only adds users.">
          <Share value={flag.rollout} variants={variants} onChange={(rollout) => set({ rollout })} />
          {isShareHidden && (
            <Note tone="warn">
              This share reaches nobody, because the rules give everybody a variant first. Let everybody else get “the
              next step”.
            </Note>
          )}
        </Step>
        <Step title="Default" about="For everybody who is left.">
          <Controls>
            <Select
              label="Default"
              value={flag.defaultVariant ?? ""}
              options={[...variants, ["", "no value"]]}
              onChange={(variant) => set({ defaultVariant: variant || null })}
            />
          </Controls>
        </Step>
      </ol>
      <Fold title="Targeting and variants as JSON">
        <JsonArea
          label="Targeting, in JsonLogic"
          readOnly={!mayDraft()}
          value={flag.targeting}
          onChange={(targeting) => set({ targeting })}
        />
        <JsonArea
          label="Variants"
          readOnly={!mayDraft()}
          value={flag.variants}
          onChange={(edited) => set({ variants: edited as Flag["variants"] })}
        />
      </Fold>
    </Card>
  );
}
